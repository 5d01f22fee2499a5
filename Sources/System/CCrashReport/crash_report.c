/* The first thread that gets a fatal signal writes the report. It sends the others into the same handler, where each records its
 * own stack and stays, so that none goes on with a state that may be broken.
 *
 * The handler allocates nothing and takes no lock of ours. It prints code addresses but no memory or registers, which may hold secrets. */
#define _GNU_SOURCE
#include "crash_report.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <link.h>
#include <poll.h>
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <unwind.h>

enum {
    /* The process ends after this time, however much of the report was written. */
    DEADLINE_SECONDS = 3,
    /* A thread that is stuck in the kernel never records its stack. */
    THREAD_WAIT_MILLISECONDS = 1000,
    /* Dispatch's threads block all signals but those of faults, so it must be one of those. */
    STOP_SIGNAL = SIGTRAP,
    /* Room for two signal frames with the largest vector registers, and for the unwinder. Untouched until a crash. */
    SIGNAL_STACK_BYTES = 64 << 10,
    MAX_FRAMES = 64,
    MAX_SEGMENTS = 64,
};

static const char *const signal_names[NSIG] = {
    [SIGILL] = "SIGILL",   [SIGTRAP] = "SIGTRAP", [SIGSEGV] = "SIGSEGV", [SIGBUS] = "SIGBUS",
    [SIGFPE] = "SIGFPE",   [SIGSYS] = "SIGSYS",   [SIGABRT] = "SIGABRT", [SIGQUIT] = "SIGQUIT",
};

/* The code of the program or of a shared library. */
struct segment {
    const char *file;
    uintptr_t base, start, end;
};

/* The frames of one thread. It lives in that thread's handler, which never returns. */
struct stack {
    struct stack *next;
    pid_t thread;
    int count;
    uintptr_t frames[MAX_FRAMES];
};

static char release_text[128];
static char build_id[65] = "none";
static struct segment segments[MAX_SEGMENTS];
static int segment_count;

static atomic_int fatal_signal;
static _Atomic(struct stack *) stacks;
/* Set while this thread unwinds. */
static _Thread_local sigjmp_buf *volatile unwind_exit;

// MARK: Output

/* Only the reporting thread writes. */
static char line[256];
static size_t line_length;

static void add_text(const char *text) {
    while (*text != '\0' && *text != '\n' && line_length < sizeof line - 1) line[line_length++] = *text++;
}

static void add_number(uintptr_t number, unsigned radix) {
    if (number >= radix) add_number(number / radix, radix);
    add_text((char[]){"0123456789abcdef"[number % radix], '\0'});
}

/* Adds the first line of a thread's file in /proc. */
static void add_thread_file(pid_t thread, const char *name) {
    size_t start = line_length;
    add_text("/proc/self/task/");
    add_number(thread, 10);
    add_text(name);
    line[line_length] = '\0';
    int file = open(line + start, O_RDONLY | O_CLOEXEC);
    line_length = start;
    char text[64] = "";
    add_text(read(file, text, sizeof text - 1) > 0 ? text : "?");
    close(file);
}

static void end_line(void) {
    line[line_length++] = '\n';
    while (write(STDERR_FILENO, line, line_length) < 0 && errno == EAGAIN) poll(NULL, 0, 1);
    line_length = 0;
}

// MARK: Stacks

static pid_t current_thread(void) { return (pid_t)syscall(SYS_gettid); }

static void change_mask(int how, int number) {
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, number);
    pthread_sigmask(how, &set, NULL);
}

static _Unwind_Reason_Code record_frame(struct _Unwind_Context *context, void *argument) {
    struct stack *stack = argument;
    int is_interrupted = 0;
    uintptr_t address = _Unwind_GetIPInfo(context, &is_interrupted);
    bool is_handler = stack->count == 0 && !is_interrupted;
    if (is_handler || address == 0) return _URC_NO_REASON;
    // A return address may already belong to the line after the call.
    stack->frames[stack->count++] = is_interrupted ? address : address - 1;
    return stack->count < MAX_FRAMES ? _URC_NO_REASON : _URC_END_OF_STACK;
}

static void record_stack(struct stack *stack) {
    // The unwinder faults on a corrupt stack. The frames up to there are kept.
    sigjmp_buf on_fault;
    if (sigsetjmp(on_fault, 1) == 0) {
        unwind_exit = &on_fault;
        change_mask(SIG_UNBLOCK, SIGSEGV);
        _Unwind_Backtrace(record_frame, stack);
        change_mask(SIG_BLOCK, SIGSEGV);
    }
    unwind_exit = NULL;
    stack->next = atomic_load(&stacks);
    while (!atomic_compare_exchange_weak(&stacks, &stack->next, stack)) {}
}

static const struct stack *await_stack(pid_t thread) {
    // All threads share the wait.
    static int waited_milliseconds;
    for (;; waited_milliseconds += 10) {
        for (const struct stack *stack = atomic_load(&stacks); stack != NULL; stack = stack->next) {
            if (stack->thread == thread) return stack;
        }
        if (waited_milliseconds >= THREAD_WAIT_MILLISECONDS) return NULL;
        poll(NULL, 0, 10);
    }
}

static void print_frame(uintptr_t address) {
    add_text("  ");
    for (const struct segment *segment = segments; segment < segments + segment_count; segment++) {
        if (address < segment->start || address >= segment->end) continue;
        add_text(segment->file);
        add_text("+0x");
        add_number(address - segment->base, 16);
        end_line();
        return;
    }
    // On a corrupt stack, this may be data.
    add_text("unknown code");
    end_line();
}

static void print_thread(pid_t thread) {
    const struct stack *stack = await_stack(thread);
    add_text("thread ");
    add_number(thread, 10);
    add_text(" (");
    add_thread_file(thread, "/comm");
    add_text(thread == current_thread() ? ") got the signal" : ")");
    if (stack == NULL) {
        add_text(" does not respond; kernel function: ");
        add_thread_file(thread, "/wchan");
    }
    end_line();
    for (int index = 0; stack != NULL && index < stack->count; index++) print_frame(stack->frames[index]);
}

static void stop_thread(pid_t thread) { syscall(SYS_tgkill, getpid(), thread, STOP_SIGNAL); }

/* `opendir` would allocate. */
static void visit_other_threads(void (*visit)(pid_t)) {
    int directory = open("/proc/self/task", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    _Alignas(struct dirent64) char entries[1024];
    long size;
    while ((size = syscall(SYS_getdents64, directory, entries, sizeof entries)) > 0) {
        for (long offset = 0; offset < size;) {
            const struct dirent64 *entry = (const struct dirent64 *)(entries + offset);
            pid_t thread = atoi(entry->d_name);
            if (thread > 0 && thread != current_thread()) visit(thread);
            offset += entry->d_reclen;
        }
    }
    close(directory);
}

// MARK: The handler

static _Noreturn void end_process(void) {
    int number = atomic_load(&fatal_signal);
    signal(number, SIG_DFL);
    change_mask(SIG_UNBLOCK, number);
    raise(number);
    // Process 1 of a container is immune to its own signals.
    _exit(128 + number);
}

static void handle_deadline(int number) {
    (void)number;
    end_process();
}

static void print_report(int number) {
    // A log line may be half written.
    end_line();
    add_text("fatal signal ");
    add_text(signal_names[number]);
    add_text(" in etclite ");
    add_text(release_text);
    add_text(", build ID ");
    add_text(build_id);
    end_line();
    print_thread(current_thread());
    visit_other_threads(print_thread);
    add_text("end of the crash report; to turn it into files and lines, see docs/runbooks/crash.md");
    end_line();
}

static void handle_fatal_signal(int number) {
    if (unwind_exit != NULL) siglongjmp(*unwind_exit, 1);
    struct stack stack = {.thread = current_thread()};
    if (atomic_compare_exchange_strong(&fatal_signal, &(int){0}, number)) {
        signal(SIGALRM, handle_deadline);
        change_mask(SIG_UNBLOCK, SIGALRM);
        alarm(DEADLINE_SECONDS);
        visit_other_threads(stop_thread);
        record_stack(&stack);
        print_report(number);
    } else {
        record_stack(&stack);
        // The alarm is not enough: the kernel may give it to a thread that waits for a disk.
        sleep(DEADLINE_SECONDS);
    }
    end_process();
}

// MARK: Installation

static void read_build_id(const unsigned char *notes, size_t size) {
    for (const unsigned char *end = notes + size; notes + sizeof(ElfW(Nhdr)) <= end;) {
        const ElfW(Nhdr) *note = (const ElfW(Nhdr) *)notes;
        const unsigned char *value = notes + sizeof *note + ((note->n_namesz + 3) & ~3u);
        if (note->n_type == NT_GNU_BUILD_ID && 2 * note->n_descsz < sizeof build_id) {
            for (size_t index = 0; index < note->n_descsz; index++) snprintf(build_id + 2 * index, 3, "%02x", value[index]);
        }
        notes = value + ((note->n_descsz + 3) & ~3u);
    }
}

static int record_file(struct dl_phdr_info *file, size_t size, void *argument) {
    (void)size;
    (void)argument;
    bool is_program = segment_count == 0;
    const char *name = is_program ? "etclite" : basename(file->dlpi_name);
    for (const ElfW(Phdr) *header = file->dlpi_phdr; header < file->dlpi_phdr + file->dlpi_phnum; header++) {
        uintptr_t start = file->dlpi_addr + header->p_vaddr;
        if (is_program && header->p_type == PT_NOTE) read_build_id((const unsigned char *)start, header->p_memsz);
        if (header->p_type == PT_LOAD && (header->p_flags & PF_X) && segment_count < MAX_SEGMENTS) {
            segments[segment_count++] = (struct segment){name, file->dlpi_addr, start, start + header->p_memsz};
        }
    }
    return 0;
}

static pthread_key_t signal_stack_key;
static bool has_signal_stack_key;

static void remove_signal_stack(void *memory) {
    sigaltstack(&(stack_t){.ss_flags = SS_DISABLE}, NULL);
    munmap(memory, SIGNAL_STACK_BYTES);
}

void etclite_add_signal_stack(void) {
    if (!has_signal_stack_key || pthread_getspecific(signal_stack_key) != NULL) return;
    void *memory = mmap(NULL, SIGNAL_STACK_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);
    if (memory == MAP_FAILED) return;
    pthread_setspecific(signal_stack_key, memory);
    sigaltstack(&(stack_t){.ss_sp = memory, .ss_size = SIGNAL_STACK_BYTES}, NULL);
}

void etclite_install_crash_report(const char *release) {
    snprintf(release_text, sizeof release_text, "%s", release);
    dl_iterate_phdr(record_file, NULL);
    // The unwinder initializes itself at its first use, which is not safe in a handler.
    _Unwind_Backtrace(record_frame, &(struct stack){0});
    has_signal_stack_key = pthread_key_create(&signal_stack_key, remove_signal_stack) == 0;
    etclite_add_signal_stack();

    struct sigaction action = {.sa_handler = handle_fatal_signal, .sa_flags = SA_ONSTACK};
    sigfillset(&action.sa_mask);
    for (int number = 1; number < NSIG; number++) {
        if (signal_names[number] != NULL) sigaction(number, &action, NULL);
    }
}
