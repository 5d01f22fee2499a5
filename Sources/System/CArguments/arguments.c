#include "arguments.h"

#include <stddef.h>

static int count;
static char **arguments;

/* glibc calls a constructor with the arguments of `main`. */
__attribute__((constructor)) static void keep_arguments(int argc, char **argv) {
    count = argc;
    arguments = argv;
}

const char *etclite_argument(int index) { return index >= 0 && index < count ? arguments[index] : NULL; }
