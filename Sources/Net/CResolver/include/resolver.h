/* SRV lookups through the C library's resolver, whose interface consists largely of macros that Swift cannot import. */
#ifndef ETCLITE_RESOLVER_H
#define ETCLITE_RESOLVER_H

#include <stdbool.h>
#include <stdint.h>

/* Negative results of `etclite_dns_search`. */
#define ETCLITE_DNS_NO_SUCH_HOST (-1)
#define ETCLITE_DNS_SERVER_FAILURE (-2)
#define ETCLITE_DNS_TIMEOUT (-3)
#define ETCLITE_DNS_REFUSED (-4)

/* Queries the SRV records of `name` as /etc/resolv.conf says. Blocks. Returns the length of the response, or a negative result.

   If `port_count` is not 0, the name servers are those on `ports` of 127.0.0.1 instead. Each is tried once, for
   `timeout_seconds`, and without search domains.

   `server` receives the address and port of a name server, for error messages. The resolver does not say which one responded, so
   it is the first if there was a valid response and the last otherwise. */
int etclite_dns_search(
    const char *_Nonnull name, const uint16_t *_Nullable ports, int port_count, int timeout_seconds, uint8_t *_Nonnull response,
    int response_capacity, char *_Nonnull server, int server_capacity);

/* An SRV or CNAME record. Names have no trailing dot, and special characters in them are escaped with a backslash. */
typedef struct {
    /* The name in the question section of the response. */
    const char *_Nonnull question;
    const char *_Nonnull owner;
    const char *_Nonnull target;
    bool is_alias;
    uint16_t priority, weight, port;
} etclite_dns_record;

/* Passes each SRV and CNAME record of the answer section to `visit`; its names are valid only during that call. Returns false if
   the response is malformed. */
bool etclite_dns_parse(
    const uint8_t *_Nullable response, int length, void *_Nonnull context,
    void (*_Nonnull visit)(void *_Nonnull context, const etclite_dns_record *_Nonnull record));

/* Calls `visit` with the target of each PTR record of `name`; never if the lookup fails. Returns false if no name server has answered. Blocks. */
bool etclite_dns_pointers(
    const char *_Nonnull name, void *_Nullable context, void (*_Nonnull visit)(void *_Nullable, const char *_Nullable));

#endif
