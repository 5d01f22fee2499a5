#ifndef ETCLITE_COMMIT_H
#define ETCLITE_COMMIT_H

/* The commit that the program was built from, followed by "-dirty" if files were changed. */
const char *_Nonnull etclite_commit(void);

#endif
