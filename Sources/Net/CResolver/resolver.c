#define _DEFAULT_SOURCE
#include "resolver.h"

#include <arpa/inet.h>
#include <arpa/nameser.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <resolv.h>
#include <stdio.h>
#include <string.h>

static void use_loopback_servers(res_state state, const uint16_t *ports, int count, int timeout_seconds) {
    state->nscount = count < MAXNS ? count : MAXNS;
    for (int i = 0; i < state->nscount; i++)
        state->nsaddr_list[i] =
            (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(ports[i]), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    state->options = RES_INIT | RES_RECURSE;
    state->retrans = timeout_seconds;
    state->retry = 1;
}

static void describe_server(res_state state, int index, char *text, size_t capacity) {
    char address[INET6_ADDRSTRLEN] = "";
    const struct sockaddr_in *v4 = &state->nsaddr_list[index];
    /* glibc keeps IPv6 addresses in a second list. */
    const struct sockaddr_in6 *v6 = state->_u._ext.nsaddrs[index];
    if (v4->sin_family == AF_INET) {
        inet_ntop(AF_INET, &v4->sin_addr, address, sizeof address);
        snprintf(text, capacity, "%s:%d", address, ntohs(v4->sin_port));
    } else if (v6) {
        inet_ntop(AF_INET6, &v6->sin6_addr, address, sizeof address);
        snprintf(text, capacity, "[%s]:%d", address, ntohs(v6->sin6_port));
    }
}

static int classify_failure(int resolver_error, int system_error, const uint8_t *response) {
    if (resolver_error == HOST_NOT_FOUND || resolver_error == NO_DATA) return ETCLITE_DNS_NO_SUCH_HOST;
    /* The resolver reports SERVFAIL and REFUSED like a timeout, but leaves the response with its RCODE in the buffer. */
    if ((response[3] & 0xf) != ns_r_noerror) return ETCLITE_DNS_SERVER_FAILURE;
    /* No query could be built: the name is not valid. */
    if (resolver_error == NO_RECOVERY) return ETCLITE_DNS_NO_SUCH_HOST;
    if (system_error == ECONNREFUSED) return ETCLITE_DNS_REFUSED;
    return system_error == ETIMEDOUT ? ETCLITE_DNS_TIMEOUT : ETCLITE_DNS_SERVER_FAILURE;
}

int etclite_dns_search(
    const char *name, const uint16_t *ports, int port_count, int timeout_seconds, uint8_t *response, int response_capacity,
    char *server, int server_capacity) {
    struct __res_state state;
    memset(&state, 0, sizeof state);
    server[0] = 0;
    if (response_capacity < NS_HFIXEDSZ || res_ninit(&state) != 0) return ETCLITE_DNS_SERVER_FAILURE;
    if (port_count > 0) use_loopback_servers(&state, ports, port_count, timeout_seconds);
    memset(response, 0, NS_HFIXEDSZ);
    errno = 0;
    int result = res_nsearch(&state, name, ns_c_in, ns_t_srv, response, response_capacity);
    if (result < 0) result = classify_failure(state.res_h_errno, errno, response);
    /* The resolver returns the full length of a response that did not fit. */
    if (result > response_capacity) result = ETCLITE_DNS_SERVER_FAILURE;
    if (state.nscount > 0)
        describe_server(&state, result >= ETCLITE_DNS_NO_SUCH_HOST ? 0 : state.nscount - 1, server, (size_t)server_capacity);
    res_nclose(&state);
    return result;
}

bool etclite_dns_parse(const uint8_t *response, int length, void *context, void (*visit)(void *, const etclite_dns_record *)) {
    ns_msg message;
    ns_rr question, answer;
    char target[NS_MAXDNAME];
    if (length < NS_HFIXEDSZ || ns_initparse(response, length, &message) != 0) return false;
    if (ns_parserr(&message, ns_s_qd, 0, &question) != 0) return false;
    for (int i = 0; i < ns_msg_count(message, ns_s_an); i++) {
        if (ns_parserr(&message, ns_s_an, i, &answer) != 0) return false;
        bool is_alias = ns_rr_type(answer) == ns_t_cname;
        if (ns_rr_class(answer) != ns_c_in || (!is_alias && ns_rr_type(answer) != ns_t_srv)) continue;
        /* In an SRV record, the priority, the weight and the port precede the name (RFC 2782). */
        const uint8_t *data = ns_rr_rdata(answer);
        int name_offset = is_alias ? 0 : 3 * NS_INT16SZ;
        int name_length = ns_rr_rdlen(answer) - name_offset;
        if (name_length <= 0) return false;
        if (dn_expand(response, response + length, data + name_offset, target, sizeof target) != name_length) return false;
        etclite_dns_record record = {
            .question = ns_rr_name(question), .owner = ns_rr_name(answer), .target = target, .is_alias = is_alias};
        if (!is_alias) {
            record.priority = (uint16_t)ns_get16(data);
            record.weight = (uint16_t)ns_get16(data + NS_INT16SZ);
            record.port = (uint16_t)ns_get16(data + 2 * NS_INT16SZ);
        }
        visit(context, &record);
    }
    return true;
}

bool etclite_dns_pointers(const char *name, void *context, void (*visit)(void *, const char *)) {
    struct __res_state state;
    uint8_t response[NS_MAXMSG];
    memset(&state, 0, sizeof state);
    if (res_ninit(&state) != 0) return false;
    int length = res_nquery(&state, name, ns_c_in, ns_t_ptr, response, sizeof response);
    bool is_absent = length < 0 && (state.res_h_errno == HOST_NOT_FOUND || state.res_h_errno == NO_DATA);
    res_nclose(&state);
    ns_msg message;
    ns_rr answer;
    char target[NS_MAXDNAME];
    if (length < NS_HFIXEDSZ || length > NS_MAXMSG || ns_initparse(response, length, &message) != 0) return is_absent;
    for (int i = 0; i < ns_msg_count(message, ns_s_an) && ns_parserr(&message, ns_s_an, i, &answer) == 0; i++) {
        if (ns_rr_class(answer) != ns_c_in || ns_rr_type(answer) != ns_t_ptr) continue;
        if (dn_expand(response, response + length, ns_rr_rdata(answer), target, sizeof target) != ns_rr_rdlen(answer)) continue;
        /* An escaped dot inside a label must not pass for the start of a domain. */
        if (!strchr(target, '\\')) visit(context, target);
    }
    return true;
}
