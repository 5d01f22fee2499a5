#ifndef ETCLITE_CRASH_REPORT_H
#define ETCLITE_CRASH_REPORT_H

/* Makes a fatal signal print the stack of every thread to standard error before it ends the process; see docs/runbooks/crash.md.
 * Call it once, before any thread is started. `release` is copied. */
void etclite_install_crash_report(const char *_Nonnull release);

/* Gives the calling thread a second stack, without which an overflow of its own ends the process with no report. */
void etclite_add_signal_stack(void);

#endif
