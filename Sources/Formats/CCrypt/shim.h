/* The system's libxcrypt. */
#include <crypt.h>

/* The size of the work area of crypt_rn. */
static inline int crypt_data_bytes(void) { return (int)sizeof(struct crypt_data); }
