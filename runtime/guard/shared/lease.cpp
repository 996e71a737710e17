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
#include <mutex>
#include <utility>

#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/page_file.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/base/text/hash_text.hpp"
#include "runtime/guard/shared/files.hpp"

namespace blixard::vm {
namespace {

constexpr std::uint64_t magic = 0x31455341454c5842ULL;  // "BXLEASE1"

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

/// Returns an invalid descriptor if the spare page does not exist or cannot be created. /dev/shm is
/// world-writable, so a file that belongs to another user is ignored.
unique_fd open_spare(std::uint64_t disk, int how) {
  unique_fd fd{::open(spare_path(disk).c_str(), how | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0600)};
  struct stat info {};
  if (!fd || ::fstat(fd.get(), &info) != 0 || info.st_uid != ::geteuid()) return {};
  return fd;
}

/// Returns the contents of a file that was just opened; all zero if they cannot be read.
page contents_of(const unique_fd& fd) {
  page p{};
  return fd && ::read(fd.get(), &p, sizeof p) == sizeof p ? p : page{};
}

lease_value lease_in(const page& p, std::uint64_t boot) noexcept {
  if (load(p.magic) != magic) return {};
  // A read counts only if nothing was published meanwhile, so a retry succeeds unless the writer
  // publishes continuously. In that case, "no lease" is the safe answer.
  for (int attempt = 0; attempt < 16; ++attempt) {
    const std::uint64_t sequence = load(p.sequence);
    const slot s = load_slot(p.slots[sequence & 1]);
    if (s.crc != checksum(s) || load(p.sequence) != sequence) continue;
    if (s.boot != boot) return {};
    return {s.incarnation, s.deadline_ns};
  }
  return {};
}

/// Publishes a lease in the file whose contents are `p`. Returns false on failure.
bool write_lease(int fd, const page& p, lease_value v, std::uint64_t boot) noexcept {
  const std::uint64_t next = load(p.sequence) + 1;
  slot fresh{v.incarnation, v.deadline_ns, boot, 0};
  fresh.crc = checksum(fresh);
  return write_to_page(fd, offsetof(page, slots) + (next & 1) * sizeof fresh, fresh) &&
         write_to_page(fd, offsetof(page, sequence), next);
}

/// Records where the file is now. Resets a page that is new, damaged or a copy.
tl::expected<void, error> claim_page(const unique_fd& fd, const std::string& path) {
  page p = contents_of(fd);
  const location here = location_of(fd.get());
  const bool same_boot = p.slots[p.sequence & 1].boot == boot_id_hash();
  const bool elsewhere =
      p.place != here.place || (same_boot ? p.device != here.device : p.machine != here.machine);
  if (p.magic != magic || (p.place != 0 && elsewhere)) p = {.magic = magic};
  p.place = here.place;
  p.device = here.device;
  p.machine = here.machine;
  p.abandoned = 0;
  const bool is_new = p.disk == 0;
  while (p.disk == 0)
    if (::getrandom(&p.disk, sizeof p.disk, 0) != sizeof p.disk)
      return tl::unexpected(system_error("cannot generate a random number"));
  const bool is_written = write_to_page(fd.get(), 0, p);
  // Sync a new id before it is reported. Otherwise a power failure could bring back the old id,
  // which the cluster would reject because the new one has replaced it.
  if (is_new && (!is_written || !sync_page(fd.get())))
    return tl::unexpected(system_error("cannot sync " + path));
  // This records the boot, which decides what the next call compares.
  if (lease_in(p, boot_id_hash()) == lease_value{}) write_lease(fd.get(), p, {}, boot_id_hash());
  return {};
}

}  // namespace

class lease_page::writer {
 public:
  writer(unique_fd fd, const page& file, lease_value lease)
      : fd_(std::move(fd)), file_(file), disk_(load(file.disk)), lease_(lease) {
    copy_to_file();  // the lease may be from a spare page that the previous writer has left
  }
  ~writer() {
    thread_.stop();
    copy_to_file();
  }

  /// Fails if a copy is queued already, or at the first call if no thread starts.
  worker::outcome copy_soon() {
    return thread_.post([this] { copy_to_file(); });
  }

  [[nodiscard]] lease_value lease() {
    const std::scoped_lock lock{mutex_};
    return lease_;
  }
  void publish(lease_value v) {
    const std::scoped_lock lock{mutex_};
    lease_ = v;
    is_changed_ = true;
    const auto spare = open_spare(disk_, O_RDWR | O_CREAT);
    if (spare && ::posix_fallocate(spare.get(), 0, page_file_bytes) == 0 &&
        write_to_page(spare.get(), 0, magic))
      write_lease(spare.get(), contents_of(spare), v, boot_);
    (void)copy_soon();
  }
  void wait_for_file() { thread_.drain(worker::forever); }
  [[nodiscard]] int fd() const noexcept { return fd_.get(); }

 private:
  void copy_to_file() {
    std::unique_lock lock{mutex_};
    if (!std::exchange(is_changed_, false)) return;
    const auto v = lease_;
    lock.unlock();
    const bool is_written = lease_in(file_, boot_) == v || write_lease(fd(), file_, v, boot_);
    lock.lock();
    if (is_written && !is_changed_) ::unlink(spare_path(disk_).c_str());
  }

  const unique_fd fd_;
  const page& file_;
  const std::uint64_t disk_;
  const std::uint64_t boot_ = boot_id_hash();
  std::mutex mutex_;  // protects the next two and the spare page; never held while using the file
  lease_value lease_;
  bool is_changed_ = true;
  worker thread_{"blixard-lease", {.queued = 1}};
};

std::uint64_t boottime_ns() noexcept { return blixard::boottime_ns(); }

tl::expected<lease_page, error> lease_page::open(const std::string& path) {
  auto fd = open_page_file(path, 0600);
  if (!fd) return tl::unexpected(fd.error());
  auto out = claim_page(*fd, path).and_then([&] { return open_readonly(path); });
  if (!out) return out;
  out->writer_ = std::make_unique<writer>(*std::move(fd), *static_cast<const page*>(out->memory_),
                                          out->current());
  if (auto started = out->writer_->copy_soon(); !started) return tl::unexpected(started.error());
  return out;
}

tl::expected<lease_page, error> lease_page::open_readonly(const std::string& path) {
  const unique_fd fd{::open(path.c_str(), O_RDONLY | O_CLOEXEC)};
  if (!fd) return tl::unexpected(system_error("cannot open " + path));
  struct stat info {};
  if (::fstat(fd.get(), &info) != 0 || info.st_size < static_cast<off_t>(page_file_bytes))
    return tl::unexpected(make_error(errc::internal, path + " is not a lease page"));
  (void)::fcntl(fd.get(), F_SETFL, O_NOATIME);  // mapping it would otherwise write to the drive
  void* memory = ::mmap(nullptr, page_file_bytes, PROT_READ, MAP_SHARED, fd.get(), 0);
  if (memory == MAP_FAILED) return tl::unexpected(system_error("cannot map " + path));
  (void)::mlock(memory, page_file_bytes);
  return lease_page{memory};
}

lease_page::lease_page(void* memory) noexcept : memory_(memory), boot_(boot_id_hash()) {}

lease_page::lease_page(lease_page&& o) noexcept
    : memory_(std::exchange(o.memory_, nullptr)), boot_(o.boot_), writer_(std::move(o.writer_)) {}

lease_page& lease_page::operator=(lease_page&& o) noexcept {
  std::swap(memory_, o.memory_);
  std::swap(boot_, o.boot_);
  std::swap(writer_, o.writer_);
  return *this;
}

lease_page::~lease_page() {
  writer_.reset();
  if (memory_ != nullptr) ::munmap(memory_, page_file_bytes);
}

std::uint64_t lease_page::disk() const noexcept { return load(static_cast<page*>(memory_)->disk); }

void lease_page::extend(std::uint64_t incarnation, std::uint64_t deadline_boottime_ns) noexcept {
  const lease_value now = current();
  if (incarnation < now.incarnation) return;
  if (deadline_boottime_ns <= now.deadline_ns) return;
  writer_->publish({incarnation, deadline_boottime_ns});
}

void lease_page::revoke() noexcept {
  writer_->publish({current().incarnation, 0});
  writer_->wait_for_file();
}

void lease_page::abandon() noexcept {
  write_to_page(writer_->fd(), offsetof(page, abandoned), std::uint64_t{1});
}

bool lease_page::is_abandoned() const noexcept {
  return load(static_cast<const page*>(memory_)->abandoned) != 0;
}

lease_value lease_page::current() const noexcept {
  if (writer_) return writer_->lease();
  // In this order, because the spare page is removed after the file has got its lease.
  const auto spare = lease_in(contents_of(open_spare(disk(), O_RDONLY)), boot_);
  const auto file = lease_in(*static_cast<const page*>(memory_), boot_);
  return spare.deadline_ns > file.deadline_ns ? spare : file;
}

}  // namespace blixard::vm
