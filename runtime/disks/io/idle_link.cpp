#include "runtime/disks/io/idle_link.hpp"

#include <poll.h>

#include <cstring>
#include <utility>

#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/thread_watch.hpp"
#include "runtime/base/text/text_table.hpp"

namespace blixard::disks {
namespace {

constexpr std::uint64_t idle_silence_ms = 15'000;
/// A drive that hangs still sends keepalives.
constexpr std::uint64_t idle_request_max_ms = 300'000;
constexpr int cancellation_poll_ms = 200;

}  // namespace

idle_link::idle_link(const writer_info& who, const std::atomic<bool>& cancelled)
    : cancelled_(cancelled), to_(who, scratch_) {
  if (who.tls) scratch_.make();
}

/// Sends queued requests and processes replies until `is_done` returns true.
template <class F>
tl::expected<void, error> idle_link::until(const F& is_done) {
  const auto began_ms = monotonic_ms();
  for (auto last_activity_ms = began_ms; !is_done();) {
    if (cancelled_) return tl::unexpected(make_error(errc::cancelled, "the task was cancelled"));
    if (monotonic_ms() - last_activity_ms > idle_silence_ms ||
        monotonic_ms() - began_ms > idle_request_max_ms)
      return tl::unexpected(make_error(errc::timeout, "it does not answer"));
    if (to_.wants_flush())
      if (auto ok = to_.flush(); !ok) return ok;
    thread_watch::progress();
    pollfd one{to_.fd(), to_.events(), 0};
    if (::poll(&one, 1, cancellation_poll_ms) <= 0) continue;
    if (auto ok = to_.turn(); !ok) return ok;
    last_activity_ms = monotonic_ms();
    if (auto ok = read_replies(); !ok) return ok;
  }
  return {};
}

tl::expected<void, error> idle_link::read_replies() {
  while (to_.now() == link::state::ready) {
    const auto next = to_.next();
    if (!next) return tl::unexpected(next.error());
    if (!*next) break;
    const auto& [head, body] = **next;
    if (head.what == verb::alive) continue;
    --outstanding_;
    if (!last_) continue;
    last_ = reply{head, slice::copy_of(body)};
    if (head.result != errc::ok)
      last_ = tl::unexpected(make_error(head.result, std::string{last_->body.text()}));
  }
  return {};
}

tl::expected<void, error> idle_link::open(node_id to, const std::string& address,
                                          std::uint64_t generation) {
  auto done = to_.dial(to, address, generation).and_then([this] {
    return until([this] { return to_.now() == link::state::ready; });
  });
  has_failed_ = !done;
  return done;
}

void idle_link::send(const message& m, slice body) {
  ++outstanding_;
  to_.send(m, std::move(body));
  (void)to_.flush();  // an error shows again while waiting
}

tl::expected<idle_link::reply, error> idle_link::await_replies() {
  auto out = until([this] { return outstanding_ == 0; }).and_then([this] {
    return std::exchange(last_, reply{});
  });
  has_failed_ = !out;
  return out;
}

tl::expected<idle_link::reply, error> idle_link::call(const message& m, slice body) {
  send(m, std::move(body));
  return await_replies();
}

/// A read error on the other node has the code `internal`, and leaves the connection usable.
tl::expected<std::uint64_t, error> idle_link::await_checksums(
    std::span<replication::block_sum> into) {
  const auto got = await_replies();
  if (!got && got.error().code == errc::internal && outstanding_ == 0) return 0;
  if (!got) return tl::unexpected(got.error());
  if (got->body.size() != into.size() * checksum_bytes)
    return tl::unexpected(make_error(errc::internal, "its checksums do not match the request"));
  shorten_all(got->body.bytes(), into);
  return got->head.offset;
}

tl::expected<idle_link::changes, error> idle_link::changes_since_common_mark(change_file& local,
                                                                             std::uint64_t bytes) {
  if (!to_.is_ready() || ranges_in(bytes) > UINT32_MAX) return changes{};
  const auto marks = local.marks();
  if (marks.empty()) return changes{{}, local.doubt()};
  const auto got = call({.what = verb::changes}, slice::copy_of(std::as_bytes(std::span{marks})));
  if (!got) return tl::unexpected(got.error());
  if (got->head.offset == 0) return changes{{}, printable(got->body.text())};
  const auto here = local.changes_since(got->head.offset);
  const auto there = runs_in(words_in(got->body.bytes()), ranges_in(bytes));
  return here && there ? changes{replication::merged(*here, *there), {}} : changes{};
}

}  // namespace blixard::disks
