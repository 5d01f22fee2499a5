#ifndef ETCLITE_ARGUMENTS_H
#define ETCLITE_ARGUMENTS_H

/* The command-line argument at `index`, where 0 is the program name; NULL if there is none. */
const char *_Nullable etclite_argument(int index);

#endif
