// An LD_PRELOAD library that makes the disk fail under an unmodified release build. The variable
// FAILING_DISK names a directory. While it contains a file `sync`, every sync fails with EIO. While
// it contains a file `full`, every pwritev (which the log uses) fails with ENOSPC.
#include <dlfcn.h>
#include <sys/uio.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <string>

namespace {

bool is_on(const char* what) {
  const char* directory = std::getenv("FAILING_DISK");
  return directory != nullptr && access((std::string{directory} + "/" + what).c_str(), F_OK) == 0;
}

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

}  // namespace

extern "C" int fdatasync(int fd) {
  return is_on("sync") ? fail(EIO) : next<sync_call>("fdatasync")(fd);
}
extern "C" int fsync(int fd) { return is_on("sync") ? fail(EIO) : next<sync_call>("fsync")(fd); }
extern "C" ssize_t pwritev(int fd, const iovec* buffers, int count, off_t offset) {
  return is_on("full") ? fail(ENOSPC) : next<write_call>("pwritev")(fd, buffers, count, offset);
}
