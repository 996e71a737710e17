// Tests the lease page, the shared file that one process writes and others read. Any content that
// is in doubt must count as no lease.
#include "runtime/guard/shared/lease.hpp"

#include <fcntl.h>
#include <isa-l/crc.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <fstream>
#include <thread>

#include "runtime/base/os/system.hpp"
#include "runtime/guard/shared/files.hpp"
#include "tests/unit/guard/support.hpp"

namespace blixard::vm {
namespace {

using test::temp_dir;

/// Flips one bit of a file.
void flip(const std::string& path, off_t offset) {
  const unique_fd fd{::open(path.c_str(), O_RDWR)};
  char byte = 0;
  ASSERT_EQ(::pread(fd.get(), &byte, 1, offset), 1);
  byte = static_cast<char>(byte ^ 1);
  ASSERT_EQ(::pwrite(fd.get(), &byte, 1, offset), 1);
}

TEST(lease, a_new_page_grants_nothing) {
  const temp_dir dir;
  const auto page = lease_page::open(dir / "lease");
  ASSERT_TRUE(page);
  EXPECT_EQ(page->current(), lease_value{});
  EXPECT_FALSE(page->valid_at(0));
}

TEST(lease, each_page_has_a_unique_and_stable_disk_id) {
  const temp_dir dir;
  const auto disk_id = lease_page::open(dir / "lease")->disk();
  EXPECT_NE(disk_id, 0);
  EXPECT_EQ(lease_page::open(dir / "lease")->disk(), disk_id);
  EXPECT_NE(lease_page::open(dir / "other")->disk(), disk_id);
  flip(dir / "lease", 0);  // a wrong magic number invalidates the entire page
  EXPECT_NE(lease_page::open(dir / "lease")->disk(), disk_id);
}

TEST(lease, a_page_without_a_recorded_origin_keeps_its_lease) {
  const temp_dir dir;
  std::uint64_t disk = 0;
  lease_value granted;
  {
    auto page = lease_page::open(dir / "lease");
    page->extend(7, boottime_ns() + 3600'000'000'000U);
    disk = page->disk();
    granted = page->current();
  }
  {
    const std::string path = dir / "lease";
    const unique_fd old{::open(path.c_str(), O_RDWR)};
    const std::array<char, 24> nothing{};
    ASSERT_EQ(::pwrite(old.get(), nothing.data(), nothing.size(), 88), 24);
  }
  const auto page = lease_page::open(dir / "lease");
  EXPECT_EQ(page->disk(), disk);
  EXPECT_EQ(page->current(), granted);
  EXPECT_NE(granted, lease_value{});
}

TEST(lease, a_copied_page_gets_a_new_disk_id_and_no_lease_but_a_renamed_page_keeps_both) {
  const temp_dir dir;
  auto original = lease_page::open(dir / "lease");
  ASSERT_TRUE(original);
  original->extend(7, boottime_ns() + 3600'000'000'000U);
  std::filesystem::copy_file(dir / "lease", dir / "copy");
  const auto copy = lease_page::open(dir / "copy");
  EXPECT_NE(copy->disk(), 0);
  EXPECT_NE(copy->disk(), original->disk());
  EXPECT_EQ(copy->current(), lease_value{});
  EXPECT_EQ(lease_page::open(dir / "copy")->disk(), copy->disk())
      << "the copy keeps its new disk ID";
  std::filesystem::rename(dir / "lease", dir / "moved");
  const auto moved = lease_page::open(dir / "moved");
  EXPECT_EQ(moved->disk(), original->disk());
  EXPECT_EQ(moved->current(), original->current());
}

TEST(lease, is_valid_for_readers_until_just_before_the_deadline) {
  const temp_dir dir;
  auto writer = lease_page::open(dir / "lease");
  const auto reader = lease_page::open_readonly(dir / "lease");
  ASSERT_TRUE(writer && reader);
  writer->extend(7, 1000);
  EXPECT_EQ(reader->current(), (lease_value{7, 1000}));
  EXPECT_TRUE(reader->valid_at(999));
  EXPECT_FALSE(reader->valid_at(1000));
}

TEST(lease, a_late_grant_never_shortens_it_and_an_older_incarnation_never_extends_it) {
  const temp_dir dir;
  auto page = lease_page::open(dir / "lease");
  ASSERT_TRUE(page);
  page->extend(7, 1000);
  page->extend(7, 900);
  EXPECT_EQ(page->current(), (lease_value{7, 1000}));
  page->extend(6, 2000);
  EXPECT_EQ(page->current(), (lease_value{7, 1000}));
  page->extend(8, 2000);
  EXPECT_EQ(page->current(), (lease_value{8, 2000}));
}

TEST(lease, can_be_revoked_and_granted_again) {
  const temp_dir dir;
  auto page = lease_page::open(dir / "lease");
  ASSERT_TRUE(page);
  page->extend(7, 1000);
  page->revoke();
  EXPECT_FALSE(page->valid_at(1));
  page->extend(7, 500);
  EXPECT_TRUE(page->valid_at(499));
}

TEST(lease, survives_a_daemon_restart) {
  const temp_dir dir;
  lease_page::open(dir / "lease")->extend(7, 1000);
  EXPECT_EQ(lease_page::open(dir / "lease")->current(), (lease_value{7, 1000}));
}

TEST(lease, every_damaged_byte_of_the_current_slot_means_no_lease) {
  const temp_dir dir;
  const std::string path = dir / "lease";
  for (off_t offset = 0; offset < 32; ++offset) {
    std::filesystem::remove(path);
    // open() published to slot 1, so the extension below is written to slot 0.
    lease_page::open(path)->extend(7, 1000);
    const auto page = lease_page::open_readonly(path);
    ASSERT_TRUE(page);
    ASSERT_TRUE(page->valid_at(999));
    flip(path, 16 + offset);
    EXPECT_FALSE(page->valid_at(999)) << "offset " << offset;
  }
}

/// Writes a page with one well-formed slot.
void write_page(const std::string& path, std::uint64_t boot) {
  std::uint64_t slot[4] = {7, 1000, boot, 0};
  slot[3] = crc32_iscsi(reinterpret_cast<unsigned char*>(slot), 24, 0xFFFFFFFFU);
  std::string page{"BXLEASE1\0\0\0\0\0\0\0\0", 16};
  page.append(reinterpret_cast<const char*>(slot), sizeof slot);
  page.resize(4096);
  ASSERT_TRUE(write_file(path, page, false));
}

TEST(lease, a_page_from_another_boot_grants_no_lease) {
  const temp_dir dir;
  write_page(dir / "now", boot_id_hash());
  write_page(dir / "before", boot_id_hash() + 1);
  EXPECT_TRUE(lease_page::open_readonly(dir / "now")->valid_at(999));
  EXPECT_FALSE(lease_page::open_readonly(dir / "before")->valid_at(999));
  EXPECT_FALSE(lease_page::open(dir / "before")->valid_at(999));
}

TEST(lease, a_short_file_or_garbage_is_refused_or_grants_nothing) {
  const temp_dir dir;
  EXPECT_EQ(lease_page::open_readonly(dir / "none").error().code, errc::not_found);
  ASSERT_TRUE(write_file(dir / "short", "abc", false));
  EXPECT_FALSE(lease_page::open_readonly(dir / "short"));
  ASSERT_TRUE(write_file(dir / "noise", std::string(4096, '\xa5'), false));
  const auto noise = lease_page::open_readonly(dir / "noise");
  ASSERT_TRUE(noise);
  EXPECT_EQ(noise->current(), lease_value{});
  auto repaired = lease_page::open(dir / "noise");
  ASSERT_TRUE(repaired);
  repaired->extend(1, 10);
  EXPECT_EQ(noise->current(), (lease_value{1, 10}));
}

/// Makes this process's writes to the file fail, as on a full copy-on-write file system.
void fail_writes_to(const std::string& path) {
  const unique_fd full{::open("/dev/full", O_WRONLY)};
  std::error_code ignored;
  for (const auto& fd : std::filesystem::directory_iterator{"/proc/self/fd"})
    if (std::filesystem::equivalent(fd, path, ignored))
      ::dup2(full.get(), std::stoi(fd.path().filename()));
}

std::string spare_of(const lease_page& page) {
  std::array<char, 64> path{};
  std::snprintf(path.data(), path.size(), "/dev/shm/blixard-lease-%016llx",
                static_cast<unsigned long long>(page.disk()));
  return path.data();
}

TEST(lease, is_renewed_even_on_a_full_copy_on_write_file_system) {
  const temp_dir dir;
  const auto soon = boottime_ns() + 3600'000'000'000U;
  std::string spare;
  {
    auto writer = lease_page::open(dir / "lease");
    ASSERT_TRUE(writer);
    spare = spare_of(*writer);
    const auto reader = lease_page::open_readonly(dir / "lease");
    fail_writes_to(dir / "lease");
    for (const auto deadline : {soon, soon + 1}) {
      writer->extend(7, deadline);
      EXPECT_EQ(reader->current(), (lease_value{7, deadline}));
      EXPECT_EQ(lease_page::open_readonly(dir / "lease")->current(), (lease_value{7, deadline}));
    }
    EXPECT_TRUE(std::filesystem::exists(spare));
  }
  const auto next = lease_page::open(dir / "lease");
  EXPECT_EQ(next->current(), (lease_value{7, soon + 1})) << "the lease outlives its writer";
  EXPECT_EQ(lease_page::open_readonly(dir / "lease")->current(), (lease_value{7, soon + 1}));
  EXPECT_FALSE(std::filesystem::exists(spare)) << "the disk accepts writes again";
}

TEST(lease, a_reader_concurrent_with_a_busy_writer_sees_only_published_values) {
  const temp_dir dir;
  auto writer = lease_page::open(dir / "lease");
  const auto reader = lease_page::open_readonly(dir / "lease");
  ASSERT_TRUE(writer && reader);
  std::atomic<bool> stop{false};
  std::thread thread{[&] {
    for (std::uint64_t i = 1; !stop; ++i) writer->extend(i, i * 3);
  }};
  std::uint64_t seen = 0;
  // On a busy machine the writer may not have been scheduled yet, so keep reading until it has run.
  for (int i = 0; i < 200'000 || (seen == 0 && i < 2'000'000'000); ++i) {
    if (i >= 200'000) std::this_thread::yield();
    const auto v = reader->current();
    if (v == lease_value{}) continue;  // the writer overtook this read; "no lease" is safe
    ASSERT_EQ(v.deadline_ns, v.incarnation * 3);
    ASSERT_GE(v.incarnation, seen);
    seen = v.incarnation;
  }
  stop = true;
  thread.join();
  EXPECT_GT(seen, 0U);
}

TEST(lease, is_immediately_visible_to_another_process) {
  const temp_dir dir;
  auto writer = lease_page::open(dir / "lease");
  ASSERT_TRUE(writer);
  writer->extend(7, boottime_ns() + 3600'000'000'000U);
  const pid_t pid = ::fork();
  if (pid == 0) {
    const auto reader = lease_page::open_readonly(dir / "lease");
    ::_exit(reader && reader->valid_at(boottime_ns()) ? 0 : 1);
  }
  int status = 0;
  ASSERT_EQ(::waitpid(pid, &status, 0), pid);
  EXPECT_EQ(status, 0);
}

}  // namespace
}  // namespace blixard::vm
