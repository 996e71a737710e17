// An LD_PRELOAD library that makes the disk fail under an unmodified release build. The variable
// FAILING_DISK names a directory. While it contains a file `sync`, every sync fails with EIO. While
// it contains a file `full`, every pwritev (which the log uses) fails with ENOSPC. A file `slow`
// holds the milliseconds that every sync takes. With a file `alignment`, every direct pwritev fails
// with EINVAL, as on a drive with larger sectors.
#include <dlfcn.h>
#include <fcntl.h>
#include <sys/uio.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <fstream>
#include <string>

namespace {

std::string path_of(const char* what) {
  const char* directory = std::getenv("FAILING_DISK");
  return directory == nullptr ? "" : std::string{directory} + "/" + what;
}

bool is_on(const char* what) { return access(path_of(what).c_str(), F_OK) == 0; }

int fail(int error) {
  errno = error;
  return -1;
}

template <class Call>
Call next(const char* name) {
  return reinterpret_cast<Call>(dlsym(RTLD_NEXT, name));
}

using sync_call = int (*)(int);
using write_call = ssize_t (*)(int, const iovec*, int, off_t);

int run_sync(const char* name, int fd) {
  unsigned ms = 0;
  if (std::ifstream{path_of("slow")} >> ms) usleep(ms * 1000);
  return is_on("sync") ? fail(EIO) : next<sync_call>(name)(fd);
}

}  // namespace

extern "C" int fdatasync(int fd) { return run_sync("fdatasync", fd); }
extern "C" int fsync(int fd) { return run_sync("fsync", fd); }
extern "C" ssize_t pwritev(int fd, const iovec* buffers, int count, off_t offset) {
  if (is_on("alignment") && (fcntl(fd, F_GETFL) & O_DIRECT) != 0) return fail(EINVAL);
  return is_on("full") ? fail(ENOSPC) : next<write_call>("pwritev")(fd, buffers, count, offset);
}
