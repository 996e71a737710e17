#include "runtime/base/os/memory_lock.hpp"

#include <link.h>
#include <sys/mman.h>

#include <cerrno>
#include <span>

#include "runtime/base/os/system.hpp"

namespace blixard {
namespace {

tl::expected<void, error> result_of_locking(int code) {
  if (code == 0) return {};
  return tl::unexpected(system_error("cannot lock the program in memory (LimitMEMLOCK)", code));
}

int lock_segments(dl_phdr_info* object, std::size_t /*size*/, void* flags) {
  for (const auto& segment : std::span{object->dlpi_phdr, object->dlpi_phnum}) {
    // The loader gives addresses as integers. NOLINTNEXTLINE(performance-no-int-to-ptr)
    const auto* begin = reinterpret_cast<const void*>(object->dlpi_addr + segment.p_vaddr);
    if (segment.p_type == PT_LOAD &&
        ::mlock2(begin, segment.p_filesz, *static_cast<unsigned*>(flags)) != 0)
      return errno;
  }
  return 0;
}

}  // namespace

tl::expected<void, error> lock_used_memory() {
  return result_of_locking(::mlockall(MCL_CURRENT | MCL_ONFAULT) == 0 ? 0 : errno);
}

tl::expected<void, error> lock_program() {
  unsigned flags = 0;
  return result_of_locking(::dl_iterate_phdr(lock_segments, &flags));
}

tl::expected<void, error> lock_used_code() {
  unsigned flags = MLOCK_ONFAULT;
  return result_of_locking(::dl_iterate_phdr(lock_segments, &flags));
}

}  // namespace blixard
