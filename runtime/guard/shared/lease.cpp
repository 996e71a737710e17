#include "runtime/guard/shared/lease.hpp"

#include <fcntl.h>
#include <isa-l/crc.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <utility>

#include "messages/check.hpp"
#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/pinned_page.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/hash_text.hpp"
#include "runtime/guard/shared/files.hpp"

namespace blixard::vm {
namespace {

constexpr std::uint64_t magic = 0x31455341454c5842ULL;  // "BXLEASE1"
constexpr std::size_t page_bytes = 4096;

struct slot {
  std::uint64_t incarnation;
  std::uint64_t deadline_ns;
  std::uint64_t boot;
  std::uint64_t crc;
};
struct page {
  std::uint64_t magic;
  std::uint64_t sequence;
  slot slots[2];
  std::uint64_t disk;
  std::uint64_t place;
  std::uint64_t device;
  std::uint64_t machine;
  std::uint64_t abandoned;
};
static_assert(sizeof(page) == 120);

std::uint64_t load(const std::uint64_t& word) noexcept {
  // The mapping may be read-only, but atomic_ref needs a non-const reference.
  return std::atomic_ref(const_cast<std::uint64_t&>(word)).load(std::memory_order_acquire);
}
void store(std::uint64_t& word, std::uint64_t v) noexcept {
  std::atomic_ref(word).store(v, std::memory_order_release);
}

std::uint64_t checksum(const slot& s) noexcept {
  std::uint64_t words[3] = {s.incarnation, s.deadline_ns, s.boot};
  return crc32_iscsi(reinterpret_cast<unsigned char*>(words), sizeof words, 0xFFFFFFFFU);
}

slot load_slot(const slot& s) noexcept {
  return {load(s.incarnation), load(s.deadline_ns), load(s.boot), load(s.crc)};
}

struct location {
  std::uint64_t place = 0;
  std::uint64_t device = 0;
  std::uint64_t machine = 0;
};

/// Values that the file system or machine does not provide are left out.
location location_of(int fd) {
  struct statx info {};
  if (::statx(fd, "", AT_EMPTY_PATH, STATX_INO | STATX_BTIME, &info) != 0) return {};
  std::string place = std::to_string(info.stx_ino);
  if ((info.stx_mask & STATX_BTIME) != 0)
    place +=
        ' ' + std::to_string(info.stx_btime.tv_sec) + '.' + std::to_string(info.stx_btime.tv_nsec);
  std::string machine;
  for (const char* id : {"/etc/machine-id", "/sys/class/dmi/id/product_uuid"})
    machine += ' ' + read_file(id, 64).value_or("");
  return {hash_text(place), std::uint64_t{info.stx_dev_major} << 32U | info.stx_dev_minor,
          hash_text(machine)};
}

std::string spare_path(std::uint64_t disk) {
  std::array<char, 64> path{};
  std::snprintf(path.data(), path.size(), "/dev/shm/blixard-lease-%016llx",
                static_cast<unsigned long long>(disk));
  return path.data();
}

/// Maps the file, which must be at least `page_bytes` long.
tl::expected<void*, error> map_page(int fd, const std::string& path, bool writable) {
  const int protection = writable ? PROT_READ | PROT_WRITE : PROT_READ;
  void* memory = ::mmap(nullptr, page_bytes, protection, MAP_SHARED, fd, 0);
  if (memory == MAP_FAILED) return tl::unexpected(system_error("cannot map " + path));
  return memory;
}

}  // namespace

std::uint64_t boottime_ns() noexcept { return blixard::boottime_ns(); }

tl::expected<lease_page, error> lease_page::open(const std::string& path) {
  unique_fd fd{::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600)};
  if (!fd) return tl::unexpected(system_error("cannot open " + path));
  // Allocate the block now, so that a store to the mapping cannot fail on a full disk.
  write_in_place(fd.get());
  if (const int failed = ::posix_fallocate(fd.get(), 0, page_bytes); failed != 0)
    return tl::unexpected(system_error("cannot allocate " + path, failed));
  auto memory = map_page(fd.get(), path, true);
  if (!memory) return tl::unexpected(memory.error());
  pin_page(*memory);
  lease_page result{*memory, boot_id_hash(), true};
  auto* p = static_cast<page*>(*memory);
  const location here = location_of(fd.get());
  const bool same_boot = load_slot(p->slots[load(p->sequence) & 1]).boot == result.boot_;
  const std::uint64_t made_at = load(p->place);  // 0: written by an older version
  const bool elsewhere = made_at != here.place || (same_boot ? load(p->device) != here.device
                                                             : load(p->machine) != here.machine);
  if (load(p->magic) != magic || (made_at != 0 && elsewhere)) {
    std::memset(*memory, 0, page_bytes);
    store(p->magic, magic);
  }
  store(p->device, here.device);
  store(p->machine, here.machine);
  store(p->abandoned, 0);
  store(p->place, here.place);  // last, because it validates the other two
  if (result.current() == lease_value{}) result.publish({});
  const bool is_new = load(p->disk) == 0;
  while (load(p->disk) == 0) {
    std::uint64_t drawn = 0;
    if (::getrandom(&drawn, sizeof drawn, 0) != sizeof drawn)
      return tl::unexpected(system_error("cannot generate a random number"));
    store(p->disk, drawn);
  }
  // Sync a new id before it is reported. Otherwise a power failure could bring back the old id,
  // which the cluster would reject because the new one has replaced it.
  if (is_new && ::msync(*memory, page_bytes, MS_SYNC) != 0)
    return tl::unexpected(system_error("cannot sync " + path));
  result.adopt_spare_page();
  return result;
}

/// Returns null if the spare page does not exist or cannot be created. /dev/shm is world-writable,
/// so a file that belongs to another user is ignored.
std::unique_ptr<lease_page> lease_page::open_spare(std::uint64_t disk, bool writable) {
  const std::string path = spare_path(disk);
  const int how = writable ? O_RDWR | O_CREAT : O_RDONLY;
  const unique_fd fd{::open(path.c_str(), how | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0600)};
  struct stat info {};
  if (!fd || ::fstat(fd.get(), &info) != 0 || info.st_uid != ::geteuid()) return nullptr;
  if (writable ? ::posix_fallocate(fd.get(), 0, page_bytes) != 0
               : info.st_size < static_cast<off_t>(page_bytes))
    return nullptr;
  const auto memory = map_page(fd.get(), path, writable);
  if (!memory) return nullptr;
  if (writable) store(static_cast<page*>(*memory)->magic, magic);
  return std::unique_ptr<lease_page>{new lease_page{*memory, boot_id_hash(), writable}};
}

/// Adopts the lease from a spare page that a previous writer had to use, and removes that page.
void lease_page::adopt_spare_page() {
  const auto spare = open_spare(disk(), false);
  if (!spare) return;
  if (const auto v = spare->read(); v.deadline_ns > read().deadline_ns) publish(v);
  if (!is_lost(memory_)) ::unlink(spare_path(disk()).c_str());
}

tl::expected<lease_page, error> lease_page::open_readonly(const std::string& path) {
  unique_fd fd{::open(path.c_str(), O_RDONLY | O_CLOEXEC)};
  if (!fd) return tl::unexpected(system_error("cannot open " + path));
  struct stat info {};
  if (::fstat(fd.get(), &info) != 0 || info.st_size < static_cast<off_t>(page_bytes))
    return tl::unexpected(make_error(errc::internal, path + " is not a lease page"));
  auto memory = map_page(fd.get(), path, false);
  if (!memory) return tl::unexpected(memory.error());
  return lease_page{*memory, boot_id_hash(), false};
}

lease_page::lease_page(lease_page&& o) noexcept
    : memory_(std::exchange(o.memory_, nullptr)),
      boot_(o.boot_),
      writable_(o.writable_),
      spare_(std::move(o.spare_)) {}

lease_page& lease_page::operator=(lease_page&& o) noexcept {
  std::swap(memory_, o.memory_);
  std::swap(boot_, o.boot_);
  std::swap(writable_, o.writable_);
  std::swap(spare_, o.spare_);
  return *this;
}

lease_page::~lease_page() {
  if (memory_ == nullptr) return;
  if (writable_) unpin_page(memory_);
  ::munmap(memory_, page_bytes);
}

std::uint64_t lease_page::disk() const noexcept { return load(static_cast<page*>(memory_)->disk); }

void lease_page::extend(std::uint64_t incarnation, std::uint64_t deadline_boottime_ns) noexcept {
  const lease_value now = current();
  if (incarnation < now.incarnation) return;
  if (deadline_boottime_ns <= now.deadline_ns) return;
  publish({incarnation, deadline_boottime_ns});
}

void lease_page::revoke() noexcept { publish({current().incarnation, 0}); }

void lease_page::abandon() noexcept { store(static_cast<page*>(memory_)->abandoned, 1); }

bool lease_page::is_abandoned() const noexcept {
  return load(static_cast<const page*>(memory_)->abandoned) != 0;
}

void lease_page::publish(lease_value v) noexcept {
  write(v);
  if (!spare_ && is_lost(memory_)) spare_ = open_spare(disk(), true);
  if (spare_) spare_->write(v);
}

void lease_page::write(lease_value v) noexcept {
  CHECK(writable_);
  auto* p = static_cast<page*>(memory_);
  const std::uint64_t next = load(p->sequence) + 1;
  slot fresh{v.incarnation, v.deadline_ns, boot_, 0};
  fresh.crc = checksum(fresh);
  slot& target = p->slots[next & 1];
  store(target.incarnation, fresh.incarnation);
  store(target.deadline_ns, fresh.deadline_ns);
  store(target.boot, fresh.boot);
  store(target.crc, fresh.crc);
  store(p->sequence, next);
}

lease_value lease_page::current() const noexcept {
  const auto here = read();
  if (writable_ || boottime_ns() < here.deadline_ns) return here;
  const auto spare = open_spare(disk(), false);
  const auto there = spare ? spare->read() : lease_value{};
  return there.deadline_ns > here.deadline_ns ? there : here;
}

lease_value lease_page::read() const noexcept {
  const auto* p = static_cast<const page*>(memory_);
  if (load(p->magic) != magic) return {};
  // A read counts only if nothing was published meanwhile, so a retry succeeds unless the writer
  // publishes continuously. In that case, "no lease" is the safe answer.
  for (int attempt = 0; attempt < 16; ++attempt) {
    const std::uint64_t sequence = load(p->sequence);
    const slot s = load_slot(p->slots[sequence & 1]);
    if (s.crc != checksum(s) || load(p->sequence) != sequence) continue;
    if (s.boot != boot_) return {};
    return {s.incarnation, s.deadline_ns};
  }
  return {};
}

}  // namespace blixard::vm
