// Creates, maps and reads the status page. status_page.hpp describes the protocol.
#include "runtime/base/os/status_page.hpp"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <new>
#include <thread>
#include <utility>

#include "messages/unique_fd.hpp"
#include "runtime/base/os/pinned_page.hpp"
#include "runtime/base/os/process.hpp"
#include "runtime/base/os/system.hpp"

namespace blixard {
namespace {

constexpr std::uint64_t page_magic = 0x3154415453584C42;  // "BLXSTAT1"
constexpr std::uint32_t page_version = 1;
constexpr std::size_t file_bytes = 4096;
static_assert(sizeof(detail::status_page_layout) <= file_bytes);

// A write takes tens of nanoseconds. A reader that overlaps one spins this many times before it
// yields the CPU to the writer.
constexpr std::uint64_t spins = 128;
// A reader in another process must give up eventually, because the writer may have been killed or
// stopped during a write.
constexpr std::uint64_t external_reader_attempts = 20'000;

/// Tries to read `group` up to `attempts` times. Returns true on success.
template <class T>
bool read_with_retries(const detail::seqlocked<T>& group, T& out, std::uint64_t attempts) noexcept {
  for (std::uint64_t i = 0; i < attempts; ++i) {
    if (group.try_read(out)) return true;
    if (i % spins == spins - 1) std::this_thread::yield();
  }
  return false;
}
/// Retries until the read is consistent. Not inlined, because the first attempt almost always
/// succeeds.
template <class T>
[[gnu::noinline]] void read_again(const detail::seqlocked<T>& group, T& out,
                                  std::atomic<std::uint64_t>& rereads) noexcept {
  rereads.fetch_add(1, std::memory_order_relaxed);
  while (!read_with_retries(group, out, spins)) {
  }
}
/// Returns by value, so that the result is constructed in place. Reading both groups into one
/// zero-initialised object takes twice as long (a `rep stos` of 112 bytes).
template <class T>
[[gnu::always_inline]] inline T read_group(const detail::seqlocked<T>& group,
                                           std::atomic<std::uint64_t>& rereads) noexcept {
  T out;
  if (!group.try_read(out)) [[unlikely]]
    read_again(group, out, rereads);
  return out;
}

}  // namespace

std::optional<status_snapshot> detail::read_status(const status_page_layout& page,
                                                   std::uint64_t attempts) noexcept {
  status_snapshot out;
  // This order guarantees applied <= commit; see the header.
  if (!read_with_retries(page.state, out.state, attempts)) return std::nullopt;
  if (!read_with_retries(page.raft, out.raft, attempts)) return std::nullopt;
  return out;
}

// ---------------------------------------------------------------- this process

status_page::status_page()
    : own_(std::make_unique<detail::status_page_layout>()), page_(own_.get()) {}

status_page::status_page(detail::status_page_layout* mapped) noexcept
    : mapped_(mapped), page_(mapped) {}

status_page::~status_page() {
  if (mapped_ == nullptr) return;
  unpin_page(mapped_);
  ::munmap(mapped_, file_bytes);
}

tl::expected<std::unique_ptr<status_page>, error> status_page::create(const std::string& path,
                                                                      node_id node,
                                                                      cluster_id cluster) {
  const unique_fd fd(::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0644));
  if (fd.get() < 0) return tl::unexpected(system_error(path + ": open", errno));
  // Allocate the space up front, so that a full disk causes an error here and not during a write.
  write_in_place(fd.get());
  if (const int failed = ::posix_fallocate(fd.get(), 0, file_bytes); failed != 0)
    return tl::unexpected(system_error(path + ": allocate", failed));
  void* memory = ::mmap(nullptr, file_bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd.get(), 0);
  if (memory == MAP_FAILED) return tl::unexpected(system_error(path + ": map", errno));
  pin_page(memory);

  // Keep the previous process's contents until they are overwritten. Readers may still have the
  // page mapped, so the sequence numbers must never decrease.
  auto* page = static_cast<detail::status_page_layout*>(memory);
  auto& header = page->header;
  const bool is_fresh = header.magic.load(std::memory_order_relaxed) != page_magic ||
                        header.version.load(std::memory_order_relaxed) != page_version;
  if (is_fresh) new (page) detail::status_page_layout;
  const auto pid = static_cast<std::uint32_t>(::getpid());
  header.version.store(page_version, std::memory_order_relaxed);
  header.pid.store(pid, std::memory_order_relaxed);
  header.start_ticks.store(process_start_time(static_cast<pid_t>(pid)).value_or(0),
                           std::memory_order_relaxed);
  header.node.store(node.value(), std::memory_order_relaxed);
  header.cluster.store(cluster.value(), std::memory_order_relaxed);
  std::unique_ptr<status_page> out(new status_page(page));
  out->writes_before_ = page->raft.writes() + page->state.writes();
  out->set_state({});
  out->set_raft({});
  // release: a reader that sees the magic number sees a fully initialised page.
  header.magic.store(page_magic, std::memory_order_release);
  return out;
}

void status_page::set_cluster(cluster_id cluster) noexcept {
  page_->header.cluster.store(cluster.value(), std::memory_order_relaxed);
}

void status_page::set_raft(const raft_status& value) noexcept {
  page_->raft.write(value);
  // Skip unchanged flags, so that readers keep the line in their caches. This is safe because there
  // is only one writer.
  auto set = [](std::atomic<std::uint64_t>& flag, std::uint64_t now) {
    if (flag.load(std::memory_order_relaxed) != now) flag.store(now, std::memory_order_relaxed);
  };
  set(page_->flags.is_leader, value.role == status_role::leader ? 1 : 0);
  set(page_->flags.leader, value.leader.value());
  set(page_->flags.term, value.term.value());
  set(page_->flags.cluster_size, value.cluster_size);
}

void status_page::set_state(const state_status& value) noexcept {
  page_->state.write(value);
  auto& flag = page_->flags.initialized;
  if (flag.load(std::memory_order_relaxed) != value.initialized)
    flag.store(value.initialized, std::memory_order_relaxed);
}

raft_status status_page::raft() const noexcept { return read_group(page_->raft, rereads_); }
state_status status_page::state() const noexcept { return read_group(page_->state, rereads_); }
status_snapshot status_page::read() const noexcept {
  // Members are initialised in declaration order, so the state group is read first; see the header.
  return {.state = read_group(page_->state, rereads_), .raft = read_group(page_->raft, rereads_)};
}

// ---------------------------------------------------------------- another process

tl::expected<status_page_reader, error> status_page_reader::open(const std::string& path) {
  const unique_fd fd(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (fd.get() < 0) return tl::unexpected(system_error(path + ": open", errno));
  struct stat status {};
  if (::fstat(fd.get(), &status) != 0) return tl::unexpected(system_error(path + ": stat", errno));
  // If the file were shorter than the mapping, the first read would raise SIGBUS.
  if (!S_ISREG(status.st_mode) || static_cast<std::size_t>(status.st_size) < file_bytes)
    return tl::unexpected(make_error(errc::invalid_argument, path + ": not a status page"));
  void* memory = ::mmap(nullptr, file_bytes, PROT_READ, MAP_SHARED, fd.get(), 0);
  if (memory == MAP_FAILED) return tl::unexpected(system_error(path + ": map", errno));
  status_page_reader out(static_cast<const detail::status_page_layout*>(memory));
  const auto& header = out.page_->header;
  if (header.magic.load(std::memory_order_acquire) != page_magic)
    return tl::unexpected(make_error(errc::invalid_argument, path + ": not a status page"));
  if (const auto version = header.version.load(std::memory_order_relaxed); version != page_version)
    return tl::unexpected(
        make_error(errc::unsupported, path + ": status page of version " + std::to_string(version) +
                                          ", this program reads " + std::to_string(page_version)));
  return out;
}

status_page_reader::status_page_reader(status_page_reader&& o) noexcept
    : page_(std::exchange(o.page_, nullptr)) {}
status_page_reader& status_page_reader::operator=(status_page_reader&& o) noexcept {
  std::swap(page_, o.page_);
  return *this;
}
status_page_reader::~status_page_reader() {
  if (page_ != nullptr) ::munmap(const_cast<detail::status_page_layout*>(page_), file_bytes);
}

std::optional<status_snapshot> status_page_reader::read() const noexcept {
  return detail::read_status(*page_, external_reader_attempts);
}
bool status_page_reader::is_leader() const noexcept {
  return page_->flags.is_leader.load(std::memory_order_relaxed) != 0;
}
bool status_page_reader::initialized() const noexcept {
  return page_->flags.initialized.load(std::memory_order_relaxed) != 0;
}
std::uint32_t status_page_reader::pid() const noexcept {
  return page_->header.pid.load(std::memory_order_relaxed);
}
node_id status_page_reader::node() const noexcept {
  return node_id{page_->header.node.load(std::memory_order_relaxed)};
}
cluster_id status_page_reader::cluster() const noexcept {
  return cluster_id{page_->header.cluster.load(std::memory_order_relaxed)};
}
bool status_page_reader::is_writer_alive() const {
  const auto started = page_->header.start_ticks.load(std::memory_order_relaxed);
  return started != 0 && process_start_time(static_cast<pid_t>(pid())).value_or(0) == started;
}

}  // namespace blixard
