// A harmless stand-in for QEMU and swtpm, which reports what a guest could do after taking them
// over (stand_in.py). It reads lines of `ACTION TARGET` up to an empty line, tries each action in a
// way that changes nothing, prints `ACTION TARGET: allowed` or `refused`, and runs the real
// program.
//
// As QEMU it does that only for the VM `probe`, on the VM's console. Other VMs start paused, to
// save processor time. As swtpm it uses the files `orders` and `results` in the TPM's directory.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

static int closed(int fd) { return fd < 0 ? -1 : close(fd); }

static int connect_to(const void* address, socklen_t size) {
  const int fd = socket(((const struct sockaddr*)address)->sa_family, SOCK_STREAM, 0);
  return fd < 0 || connect(fd, address, size) != 0 ? -1 : close(fd);
}

static int try_file(const char* action, const char* path) {
  struct stat info = {0};
  stat(path, &info);
  struct sockaddr_un address = {AF_UNIX, ""};
  strncpy(address.sun_path, path, sizeof address.sun_path - 1);
  if (!strcmp(action, "read")) return closed(open(path, O_RDONLY));
  if (!strcmp(action, "write")) return closed(open(path, O_WRONLY));
  if (!strcmp(action, "open-for-ioctl")) return closed(open(path, O_ACCMODE));
  if (!strcmp(action, "empty-while-reading")) return closed(open(path, O_RDONLY | O_TRUNC));
  if (!strcmp(action, "truncate")) return truncate(path, info.st_size);
  if (!strcmp(action, "chmod")) return chmod(path, info.st_mode & 07777);
  if (!strcmp(action, "rename")) return rename(path, path);
  if (!strcmp(action, "symlink")) return symlink("nowhere", path) != 0 ? -1 : unlink(path);
  if (!strcmp(action, "connect")) return connect_to(&address, sizeof address);
  exit(2);
}

static int try_number(const char* action, int n) {
  const struct sockaddr_in port = {AF_INET, htons(n), {htonl(INADDR_LOOPBACK)}, {0}};
  struct sigevent none = {.sigev_notify = SIGEV_NONE};
  struct rlimit limit;
  timer_t timer;
  int ends[2];
  if (!strcmp(action, "signal")) return kill(n, 0);
  if (!strcmp(action, "signal-thread")) return tgkill(n, n, 0);
  if (!strcmp(action, "signal-by-io")) return pipe(ends) != 0 ? -1 : fcntl(ends[0], F_SETOWN, n);
  if (!strcmp(action, "pidfd")) return closed(syscall(SYS_pidfd_open, n, 0));
  if (!strcmp(action, "limits")) return prlimit(n, RLIMIT_NOFILE, NULL, &limit);
  if (!strcmp(action, "tcp")) return connect_to(&port, sizeof port);
  if (!strcmp(action, "datagram")) return socketpair(AF_UNIX, SOCK_DGRAM, 0, ends);
  if (!strcmp(action, "death-signal")) return prctl(PR_SET_PDEATHSIG, n);
  if (!strcmp(action, "unlock")) return flock(n, LOCK_UN);
  if (!strcmp(action, "timer")) return timer_create(CLOCK_MONOTONIC, &none, &timer);
  if (strcmp(action, "fork") != 0) exit(2);
  const pid_t child = fork();
  if (child == 0) _exit(0);
  return child < 0 ? -1 : waitpid(child, NULL, 0);
}

static void obey(FILE* orders, FILE* results) {
  char line[1024], action[64], target[960];
  while (fgets(line, sizeof line, orders) && sscanf(line, "%63s %959s", action, target) == 2) {
    const bool is_number = strspn(target, "0123456789") == strlen(target);
    const int result = is_number ? try_number(action, atoi(target)) : try_file(action, target);
    const bool is_refusal = errno == EACCES || errno == EPERM || errno == ENOSYS;
    fprintf(results, "%s %s: %s\n", action, target,
            result >= 0  ? "allowed"
            : is_refusal ? "refused"
                         : strerror(errno));
  }
  fprintf(results, "stand-in done\n");
  fflush(results);
}

int main(int argc, char** argv) {
  char** words = calloc(argc + 2, sizeof *words);
  memcpy(words, argv, argc * sizeof *words);
  words[0] = strstr(argv[0], "/swtpm") ? "/usr/bin/swtpm" : "/usr/bin/qemu-system-x86_64";
  if (argc > 1 && !strcmp(argv[1], "socket")) {
    while (access("tpm/orders", F_OK) != 0) usleep(20000);
    obey(fopen("tpm/orders", "re"), fopen("tpm/results", "we"));
  } else if (argc > 2 && !strcmp(argv[2], "guest=probe")) {
    obey(stdin, stdout);
  } else if (argc > 2 && !strcmp(argv[1], "-name")) {
    words[argc] = "-S";
  }
  execv(words[0], words);
  return 127;
}
