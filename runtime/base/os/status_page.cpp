// Creates, maps and reads the status page. status_page.hpp describes the protocol.
#include "runtime/base/os/status_page.hpp"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <thread>
#include <utility>

#include "messages/unique_fd.hpp"
#include "runtime/base/os/page_file.hpp"
#include "runtime/base/os/process.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/worker.hpp"

namespace blixard {
namespace {

constexpr std::uint64_t page_magic = 0x3154415453584C42;  // "BLXSTAT1"
constexpr std::uint32_t page_version = 1;
constexpr std::size_t file_bytes = page_file_bytes;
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

/// The copy of the page that other processes map.
class status_page::published_file {
 public:
  published_file(unique_fd fd, const detail::status_page_layout& page)
      : fd_(std::move(fd)), page_(page) {
    // Readers may still have the previous process's page mapped, so its sequence numbers continue.
    if (::read(fd_.get(), &written_, sizeof written_) != sizeof written_ ||
        written_.header[0] != page_magic)
      written_ = {};
    write();
  }
  ~published_file() {
    writer_.stop();
    write();
  }

  [[nodiscard]] worker::outcome start() {
    return writer_.start([this] {
      while (writer_.wait(std::chrono::milliseconds{50})) write();
    });
  }
  void write_soon() { writer_.wake(); }
  [[nodiscard]] int fd() const noexcept { return fd_.get(); }

 private:
  /// detail::status_page_layout without the atomics.
  struct image {
    std::array<std::uint64_t, 8> header{};
    std::array<std::uint64_t, 8> flags{};
    std::uint64_t raft_sequence = 0;
    raft_status raft;
    std::uint64_t state_sequence = 0;
    state_status state;
    friend bool operator==(const image&, const image&) = default;
  };
  static_assert(sizeof(image) == sizeof(detail::status_page_layout));

  /// Takes the three steps of the sequence lock. A failed write is repeated at the next call.
  void write() {
    const auto now = detail::read_status(page_, external_reader_attempts);
    if (!now) return;
    const auto& [state, raft] = *now;
    const auto& h = page_.header;
    image next = written_;
    next.header = {page_magic, std::uint64_t{h.pid} << 32U | page_version, h.start_ticks, h.node,
                   h.cluster};
    next.flags = {raft.role == status_role::leader, state.initialized, raft.leader.value(),
                  raft.term.value(), raft.cluster_size};
    next.raft = raft;
    next.state = state;
    if (next == written_ && (next.raft_sequence & 1) == 0) return;
    next.raft_sequence = written_.raft_sequence |= 1;
    next.state_sequence = written_.state_sequence |= 1;
    if (!write_to_page(fd(), 0, written_) || !write_to_page(fd(), 0, next)) return;
    ++next.raft_sequence;
    ++next.state_sequence;
    if (write_to_page(fd(), 0, next)) written_ = next;
  }

  const unique_fd fd_;
  const detail::status_page_layout& page_;
  image written_;
  worker writer_{"blixard-status"};
};

status_page::status_page() : page_(std::make_unique<detail::status_page_layout>()) {}

status_page::~status_page() = default;

tl::expected<std::unique_ptr<status_page>, error> status_page::create(const std::string& path,
                                                                      node_id node,
                                                                      cluster_id cluster) {
  auto fd = open_page_file(path, 0644);
  if (!fd) return tl::unexpected(fd.error());
  auto out = std::make_unique<status_page>();
  auto& header = out->page_->header;
  header.pid = static_cast<std::uint32_t>(::getpid());
  header.start_ticks = process_start_time(::getpid()).value_or(0);
  header.node = node.value();
  header.cluster = cluster.value();
  out->file_ = std::make_unique<published_file>(*std::move(fd), *out->page_);
  return out->file_->start().map([&out] { return std::move(out); });
}

void status_page::probe_drive() const noexcept {
  if (file_) sync_page(file_->fd());
}

void status_page::set_cluster(cluster_id cluster) noexcept {
  page_->header.cluster.store(cluster.value(), std::memory_order_relaxed);
}

// Skips an unchanged flag, so that readers keep the line in their caches. This is safe because each
// flag has only one writer.
void status_page::set_flag(std::atomic<std::uint64_t>& flag, std::uint64_t now) noexcept {
  if (flag.load(std::memory_order_relaxed) == now) return;
  flag.store(now, std::memory_order_relaxed);
  if (file_) file_->write_soon();
}

void status_page::set_raft(const raft_status& value) noexcept {
  page_->raft.write(value);
  set_flag(page_->flags.is_leader, value.role == status_role::leader ? 1 : 0);
  set_flag(page_->flags.leader, value.leader.value());
  set_flag(page_->flags.term, value.term.value());
  set_flag(page_->flags.cluster_size, value.cluster_size);
}

void status_page::set_state(const state_status& value) noexcept {
  page_->state.write(value);
  set_flag(page_->flags.initialized, value.initialized);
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
