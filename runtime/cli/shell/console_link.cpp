#include "runtime/cli/shell/console_link.hpp"

#include <algorithm>
#include <utility>

#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::shell {
namespace {

constexpr std::uint32_t replay_bytes = 64 * limits::KiB;  // earlier output to replay
constexpr std::uint32_t console_wait_ms = 3000;           // how long a read waits for new output
constexpr std::uint32_t reply_timeout_ms = 7000;          // extra time allowed for the reply
constexpr std::uint64_t console_retry_ms = 300;           // delay after a failure
constexpr std::uint64_t write_retry_window_ms =
    3000;                                      // how long to retry input for a VM in transit
constexpr std::size_t write_max_bytes = 4096;  // the most that a node accepts per request
constexpr std::size_t input_max_bytes = 64 * limits::KiB;

bool is_vm_not_located(errc code) { return code == errc::not_found || code == errc::invalid_state; }

}  // namespace

console_link::console_link(client::port& p, const cli::invocation& console, listener& to)
    : port_(p), tenant_(cli::build::tenant_of(console)), name_(console.arg(0)), listener_(to) {}

console_link::~console_link() {
  for (const auto id : {pending_read_, pending_write_})
    if (id) port_.cancel(*id);
}

bool console_link::retry_delay::has_elapsed(std::uint64_t now_ms) noexcept {
  if (requested_ms != 0) until_ms = now_ms + std::exchange(requested_ms, 0);
  return now_ms >= until_ms;
}

std::uint64_t console_link::due_ms(std::uint64_t now_ms) const noexcept {
  std::uint64_t out = UINT64_MAX;
  for (const auto at : {read_delay_.until_ms, write_delay_.until_ms})
    if (at > now_ms) out = std::min(out, at);
  return out;
}

/// Builds a request for the connected node, which forwards it to the VM's node. If that node does
/// not know where the VM is, `by_leader` routes the request through the leader.
client::request console_link::build_request(pb::Query& q, bool by_leader,
                                            std::uint32_t timeout_ms) {
  q.set_stale(!by_leader);
  return cli::build::make_request(by_leader ? frame_kind::query : frame_kind::local, q,
                                  {.timeout_ms = timeout_ms});
}

// ---------------------------------------------------------------- output

void console_link::request_output(std::uint64_t now_ms) {
  if (pending_read_ || !read_delay_.has_elapsed(now_ms)) return;
  pb::Query q;
  auto& read = *q.mutable_console_read();
  read.set_tenant(tenant_);
  read.set_name(name_);
  if (next_offset_) {
    read.set_offset(*next_offset_);
    read.set_wait_ms(console_wait_ms);
  } else {
    read.set_back(replay_bytes);
  }
  pending_read_ =
      port_.submit(build_request(q, read_by_leader_, console_wait_ms + reply_timeout_ms),
                   [this](const client::reply& r) {
                     pending_read_.reset();
                     on_read_reply(cli::result_of(r));
                   });
}

void console_link::on_read_reply(const cli::command_result& r) {
  if (!r.ok()) return on_read_failure(r);
  read_by_leader_ = false;
  if (std::exchange(contact_lost_, false)) listener_.on_note(name_ + " is reachable again", 0);
  const auto& chunk = r.answer->console();
  const auto before = std::exchange(console_node_, r.node);
  if (before && before != r.node && next_offset_) {
    listener_.on_note(name_ + " moved from node " + to_string(before) + " to node " +
                          to_string(r.node) + "; output from the new node follows:",
                      0);
    next_offset_.reset();
    return;
  }
  const bool is_different_vm =
      next_offset_ && chunk.offset() < *next_offset_;  // a new VM with the same name
  if (is_different_vm) {
    next_offset_ = 0;
    return;
  }
  if (const auto skipped = next_offset_ ? chunk.offset() - *next_offset_ : 0; skipped != 0)
    listener_.on_note(
        std::to_string(skipped) + " bytes were skipped because the node has already discarded them",
        skipped);
  std::string_view data = chunk.data();
  const bool is_replayed = !next_offset_;
  if (is_replayed && chunk.offset() > 0)  // skip the partial first line
    data.remove_prefix(std::min(data.size(), data.find('\n') + 1));
  next_offset_ = chunk.offset() + chunk.data().size();
  bytes_transferred_ += data.size();
  if (!data.empty()) listener_.on_output(data, is_replayed);
}

void console_link::on_read_failure(const cli::command_result& r) {
  const auto code = r.failure.code;
  if (is_vm_not_located(code) && !std::exchange(read_by_leader_, true))
    return;  // retry via the leader
  read_by_leader_ = false;
  const bool is_transient =
      code == errc::overloaded || code == errc::timeout ||
      (console_node_ && code != errc::not_found && code != errc::unsupported &&
       code != errc::unauthenticated && code != errc::permission_denied);
  if (!is_transient) return listener_.on_end(r);
  if (code != errc::overloaded && !std::exchange(contact_lost_, true))
    listener_.on_note("lost contact with " + name_ + " (" + r.failure.message +
                          "); output resumes when a node answers",
                      0);
  read_delay_.requested_ms = std::max<std::uint64_t>(console_retry_ms, r.failure.retry_after_ms);
}

// ---------------------------------------------------------------- input

bool console_link::accepts_keys() const noexcept { return input_.size() < input_max_bytes; }

void console_link::send_input(std::uint64_t now_ms) {
  if (input_.empty() || pending_write_ || !console_node_ || !write_delay_.has_elapsed(now_ms))
    return;
  pb::Query q;
  auto& write = *q.mutable_console_write();
  write.set_tenant(tenant_);
  write.set_name(name_);
  write.set_data(input_.substr(0, write_max_bytes));
  if (!write_since_ms_) write_since_ms_ = now_ms;
  const bool may_retry = now_ms - *write_since_ms_ < write_retry_window_ms;
  pending_write_ = port_.submit(build_request(q, write_by_leader_, reply_timeout_ms),
                                [this, n = write.data().size(), may_retry](const client::reply& r) {
                                  pending_write_.reset();
                                  on_write_reply(cli::result_of(r), n, may_retry);
                                });
}

void console_link::on_write_reply(const cli::command_result& r, std::size_t bytes, bool may_retry) {
  const auto code = r.failure.code;
  if (code == errc::overloaded ||
      (is_vm_not_located(code) && may_retry)) {  // definitely not delivered
    if (is_vm_not_located(code)) write_by_leader_ = !write_by_leader_;
    write_delay_.requested_ms = std::max<std::uint64_t>(50, r.failure.retry_after_ms);
    return;
  }
  write_since_ms_.reset();
  bytes_transferred_ += bytes;
  input_.erase(0, r.ok() ? bytes : input_.size());
  if (!r.ok()) listener_.on_keys_lost(r);
}

}  // namespace blixard::shell
