#include "runtime/disks/files/io_queue.hpp"

#include <liburing.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <optional>
#include <utility>

#include "messages/check.hpp"
#include "runtime/base/faults/fault.hpp"

namespace blixard::disks {
namespace {

using transfer_kind = io_queue::transfer::kind;

/// Accounts for one attempt, whose `outcome` is a number of bytes or a negated errno value. Returns
/// the transfer's result, or nothing if it must be continued.
std::optional<int> advance_transfer(io_queue::transfer& t, std::int64_t outcome) {
  if (outcome == -EINTR || outcome == -EAGAIN) return std::nullopt;
  if (outcome < 0) return static_cast<int>(-outcome);
  if (outcome == 0 && !t.bytes.empty()) return EIO;  // the file is shorter than its disk
  t.bytes = t.bytes.subspan(static_cast<std::size_t>(outcome));
  t.offset += static_cast<std::uint64_t>(outcome);
  return t.bytes.empty() ? std::optional{0} : std::nullopt;
}

int transfer_blocking(io_queue::transfer& t) {
  if (const int code = BLIXARD_FILE_FAULT("file.in_thread", t.fd)) return code;
  for (;;) {
    const auto at = static_cast<off_t>(t.offset);
    const auto n = t.what == transfer_kind::read ? ::pread(t.fd, t.bytes.data(), t.bytes.size(), at)
                   : t.what == transfer_kind::write
                       ? ::pwrite(t.fd, t.bytes.data(), t.bytes.size(), at)
                       : ::fdatasync(t.fd);
    if (const auto code = advance_transfer(t, n < 0 ? -errno : n)) return *code;
  }
}

/// Returns null unless the kernel has the plain read and write operations of Linux 5.6.
std::unique_ptr<io_uring> open_uring(std::uint32_t entries) {
  auto ring = std::make_unique<io_uring>();
  io_uring_params params{};
  if (io_uring_queue_init_params(entries, ring.get(), &params) != 0) return nullptr;
  if ((params.features & IORING_FEAT_RW_CUR_POS) != 0) return ring;
  io_uring_queue_exit(ring.get());
  return nullptr;
}

}  // namespace

io_queue::io_queue(std::uint32_t tags, int wake, bool may_use_uring)
    : wake_(wake),
      transfers_(tags),
      uring_(may_use_uring ? open_uring(tags) : nullptr),
      tasks_(tags),
      worker_("blixard-file-io", {.threads = threads_max, .queued = tags}) {
  results_.reserve(tags);
}

io_queue::~io_queue() {
  worker_.stop();
  if (!uring_) return;
  for (auto left = in_uring_ - io_uring_sq_ready(uring_.get()); left > 0;) {
    io_uring_cqe* done = nullptr;
    const int code = io_uring_wait_cqe(uring_.get(), &done);
    if (code == -EINTR) continue;
    CHECK_EQ(code, 0);
    io_uring_cqe_seen(uring_.get(), done);
    --left;
  }
  io_uring_queue_exit(uring_.get());
}

int io_queue::fd() const noexcept { return uring_ ? uring_->ring_fd : -1; }

void io_queue::submit(std::uint32_t tag, const transfer& what) {
  [[maybe_unused]] constexpr std::array points{"file.read", "file.write", "file.sync"};
  if (const int code = BLIXARD_FILE_FAULT(points.at(static_cast<std::size_t>(what.what)), what.fd))
    return run(tag, [code] { return code; });
  transfers_.at(tag) = what;
  if (!uring_) return run(tag, [this, tag] { return transfer_blocking(transfers_[tag]); });
  ++in_flight_;
  submit_to_uring(tag);
}

void io_queue::submit_to_uring(std::uint32_t tag) {
  const auto& t = transfers_[tag];
  auto* const entry = io_uring_get_sqe(uring_.get());
  CHECK(entry != nullptr);  // the ring has an entry for each tag
  const auto size = static_cast<unsigned>(t.bytes.size());
  if (t.what == transfer_kind::read)
    io_uring_prep_read(entry, t.fd, t.bytes.data(), size, t.offset);
  else if (t.what == transfer_kind::write)
    io_uring_prep_write(entry, t.fd, t.bytes.data(), size, t.offset);
  else
    io_uring_prep_fsync(entry, t.fd, IORING_FSYNC_DATASYNC);
  entry->user_data = tag;
  ++in_uring_;
}

bool io_queue::flush() {
  if (!uring_ || io_uring_sq_ready(uring_.get()) == 0) return true;
  (void)io_uring_submit(uring_.get());
  return io_uring_sq_ready(uring_.get()) == 0;
}

void io_queue::run(std::uint32_t tag, std::function<int()> work) {
  ++in_flight_;
  tasks_.at(tag) = std::move(work);
  if (!worker_.post([this, tag] { run_task(tag); })) run_task(tag);
}

void io_queue::run_task(std::uint32_t tag) {
  const int code = std::exchange(tasks_[tag], nullptr)();
  const std::scoped_lock lock{mutex_};
  results_.push_back({tag, code});
  if (results_.size() == 1) (void)::eventfd_write(wake_, 1);
}

void io_queue::take_from_uring(std::vector<result>& into) {
  for (io_uring_cqe* done = nullptr; io_uring_peek_cqe(uring_.get(), &done) == 0;) {
    const auto tag = static_cast<std::uint32_t>(done->user_data);
    const int outcome = done->res;
    io_uring_cqe_seen(uring_.get(), done);
    --in_uring_;
    if (outcome == -ECANCELED) {  // the kernel could not start a thread for it
      --in_flight_;
      run(tag, [this, tag] { return transfer_blocking(transfers_[tag]); });
    } else if (const auto code = advance_transfer(transfers_[tag], outcome)) {
      into.push_back({tag, *code});
    } else {
      submit_to_uring(tag);
    }
  }
}

void io_queue::take_results(std::vector<result>& into) {
  into.clear();
  if (in_flight_ > in_uring_) {
    const std::scoped_lock lock{mutex_};
    into.assign(results_.begin(), results_.end());
    results_.clear();
  }
  if (in_uring_ > 0) take_from_uring(into);
  in_flight_ -= into.size();
}

}  // namespace blixard::disks
