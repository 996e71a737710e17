// Tests recovery of a memory-mapped page when its backing file fails.
#include "runtime/base/os/pinned_page.hpp"

#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include <csignal>

#include "messages/unique_fd.hpp"

namespace blixard {
namespace {

/// A mapped page whose file has been truncated. Every access raises SIGBUS, as a write does on a
/// full copy-on-write filesystem.
struct lost_page {
  lost_page() {
    char name[] = "/tmp/blixard-page-XXXXXX";
    const unique_fd fd{::mkstemp(name)};
    ::unlink(name);
    write_in_place(fd.get());
    EXPECT_EQ(::posix_fallocate(fd.get(), 0, pinned_page_bytes), 0);
    memory = static_cast<char*>(
        ::mmap(nullptr, pinned_page_bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd.get(), 0));
    memory[0] = 'a';
    EXPECT_EQ(::ftruncate(fd.get(), 0), 0);
  }
  ~lost_page() { ::munmap(const_cast<char*>(memory), pinned_page_bytes); }
  volatile char* memory;
};

TEST(pinned_page, falls_back_to_memory_when_its_file_fails) {
  const lost_page p;
  pin_page(const_cast<char*>(p.memory));
  EXPECT_FALSE(is_lost(const_cast<char*>(p.memory)));
  p.memory[7] = 'b';
  p.memory[8] = 'c';
  EXPECT_TRUE(is_lost(const_cast<char*>(p.memory)));
  EXPECT_EQ(p.memory[7], 'b');
  EXPECT_EQ(p.memory[8], 'c');
  unpin_page(const_cast<char*>(p.memory));
}

TEST(pinned_page, a_fault_in_another_page_still_kills_the_process) {
  const lost_page watched;
  const lost_page other;
  pin_page(const_cast<char*>(watched.memory));
  EXPECT_EXIT(other.memory[0] = 'b', testing::KilledBySignal(SIGBUS), "");
  unpin_page(const_cast<char*>(watched.memory));
}

}  // namespace
}  // namespace blixard
