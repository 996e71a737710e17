#include "runtime/cli/shell/console_link.hpp"

#include <algorithm>
#include <utility>

#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::shell {
namespace {

constexpr std::uint32_t shown_before = 64 * limits::KiB;  // earlier output to replay
constexpr std::uint32_t updates_ms = 3000;                // how long a read waits for new output
constexpr std::uint32_t answer_ms = 7000;                 // extra time allowed for the reply
constexpr std::uint64_t again_ms = 300;                   // delay after a failure
constexpr std::uint64_t typing_ms = 3000;    // how long to retry input for a VM in transit
constexpr std::size_t typed_at_once = 4096;  // the most that a node accepts per request
constexpr std::size_t typed_max = 64 * limits::KiB;

bool says_nowhere(errc code) { return code == errc::not_found || code == errc::invalid_state; }

}  // namespace

console_link::console_link(client::port& p, const cli::invocation& console, listener& to)
    : port_(p), tenant_(cli::build::tenant_of(console)), name_(console.arg(0)), to_(to) {}

console_link::~console_link() {
  for (const auto id : {reading_, writing_})
    if (id) port_.cancel(*id);
}

bool console_link::pause::is_over(std::uint64_t now_ms) noexcept {
  if (wanted_ms != 0) until_ms = now_ms + std::exchange(wanted_ms, 0);
  return now_ms >= until_ms;
}

std::uint64_t console_link::due_ms(std::uint64_t now_ms) const noexcept {
  std::uint64_t out = UINT64_MAX;
  for (const auto at : {before_read_.until_ms, before_write_.until_ms})
    if (at > now_ms) out = std::min(out, at);
  return out;
}

/// Builds a request for the connected node, which forwards it to the VM's node. If that node does
/// not know where the VM is, `by_leader` routes the request through the leader.
client::request console_link::make(pb::Query& q, bool by_leader, std::uint32_t timeout_ms) {
  q.set_stale(!by_leader);
  return cli::build::make_request(by_leader ? frame_kind::query : frame_kind::local, q,
                                  {.timeout_ms = timeout_ms});
}

// ---------------------------------------------------------------- output

void console_link::ask(std::uint64_t now_ms) {
  if (reading_ || !before_read_.is_over(now_ms)) return;
  pb::Query q;
  auto& read = *q.mutable_console_read();
  read.set_tenant(tenant_);
  read.set_name(name_);
  if (next_) {
    read.set_offset(*next_);
    read.set_wait_ms(updates_ms);
  } else {
    read.set_back(shown_before);
  }
  reading_ = port_.submit(make(q, read_by_leader_, updates_ms + answer_ms),
                          [this](const client::reply& r) {
                            reading_.reset();
                            take(cli::result_of(r));
                          });
}

void console_link::take(const cli::command_result& r) {
  if (!r.ok()) return take_failure(r);
  read_by_leader_ = false;
  if (std::exchange(is_lost_, false)) to_.on_note(name_ + " is reachable again", 0);
  if (!r.answer->has_console())
    return to_.on_end(
        cli::result_of(make_error(errc::unsupported, "the VM's node does not support consoles yet",
                                  "update that node, or use `vm logs`")));
  const auto& piece = r.answer->console();
  const auto before = std::exchange(told_by_, r.node);
  if (before && before != r.node && next_) {
    to_.on_note(name_ + " moved from node " + to_string(before) + " to node " + to_string(r.node) +
                    "; output from the new node follows:",
                0);
    next_.reset();
    return;
  }
  const bool is_new = next_ && piece.offset() < *next_;  // a new VM with the same name
  if (is_new) {
    next_ = 0;
    return;
  }
  if (const auto skipped = next_ ? piece.offset() - *next_ : 0; skipped != 0)
    to_.on_note(
        std::to_string(skipped) + " bytes were skipped because the node has already discarded them",
        skipped);
  std::string_view data = piece.data();
  const bool is_earlier = !next_;
  if (is_earlier && piece.offset() > 0)  // skip the partial first line
    data.remove_prefix(std::min(data.size(), data.find('\n') + 1));
  next_ = piece.offset() + piece.data().size();
  bytes_moved_ += data.size();
  if (!data.empty()) to_.on_output(data, is_earlier);
}

void console_link::take_failure(const cli::command_result& r) {
  const auto code = r.failure.code;
  if (says_nowhere(code) && !std::exchange(read_by_leader_, true)) return;  // retry via the leader
  read_by_leader_ = false;
  const bool passes = code == errc::overloaded || code == errc::timeout ||
                      (told_by_ && code != errc::not_found && code != errc::unsupported &&
                       code != errc::unauthenticated && code != errc::permission_denied);
  if (!passes) return to_.on_end(r);
  if (code != errc::overloaded && !std::exchange(is_lost_, true))
    to_.on_note("lost contact with " + name_ + " (" + r.failure.message +
                    "); output resumes when a node answers",
                0);
  before_read_.wanted_ms = std::max<std::uint64_t>(again_ms, r.failure.retry_after_ms);
}

// ---------------------------------------------------------------- input

bool console_link::takes_keys() const noexcept { return typed_.size() < typed_max; }

void console_link::type(std::uint64_t now_ms) {
  if (typed_.empty() || writing_ || !told_by_ || !before_write_.is_over(now_ms)) return;
  pb::Query q;
  auto& write = *q.mutable_console_write();
  write.set_tenant(tenant_);
  write.set_name(name_);
  write.set_data(typed_.substr(0, typed_at_once));
  if (!write_since_ms_) write_since_ms_ = now_ms;
  const bool has_time = now_ms - *write_since_ms_ < typing_ms;
  writing_ = port_.submit(make(q, write_by_leader_, answer_ms),
                          [this, n = write.data().size(), has_time](const client::reply& r) {
                            writing_.reset();
                            typed(cli::result_of(r), n, has_time);
                          });
}

void console_link::typed(const cli::command_result& r, std::size_t bytes, bool has_time) {
  const auto code = r.failure.code;
  if (code == errc::overloaded || (says_nowhere(code) && has_time)) {  // definitely not delivered
    if (says_nowhere(code)) write_by_leader_ = !write_by_leader_;
    before_write_.wanted_ms = std::max<std::uint64_t>(50, r.failure.retry_after_ms);
    return;
  }
  write_since_ms_.reset();
  bytes_moved_ += bytes;
  typed_.erase(0, r.ok() ? bytes : typed_.size());
  if (!r.ok()) to_.on_keys_lost(r);
}

}  // namespace blixard::shell
