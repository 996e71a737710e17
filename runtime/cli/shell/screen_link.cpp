#include "runtime/cli/shell/screen_link.hpp"

#include <algorithm>
#include <cstddef>
#include <utility>

#include "messages/domain/vm_screen.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/entropy.hpp"
#include "runtime/cli/commands/vm/screen.hpp"
#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::shell {
namespace {

constexpr std::uint32_t screen_long_poll_ms = 3000;        // how long a read waits for new output
constexpr std::uint32_t screen_request_timeout_ms = 8000;  // total timeout of a request
constexpr std::uint64_t screen_retry_ms = 200;             // delay after a transient error
/// Input per request, enough for hundreds of keys. With this limit, the input of all viewers on a
/// node stays below one full chunk.
constexpr std::size_t screen_input_bytes = 2 * limits::KiB;

bool is_transient_screen_error(errc code) {
  return code == errc::timeout || code == errc::connection_lost || code == errc::unavailable ||
         code == errc::overloaded || code == errc::no_leader || code == errc::not_leader ||
         code == errc::leadership_lost;
}

}  // namespace

screen_link::screen_link(client::port& p, pb::ScreenCall vm) : port_(p), vm_(std::move(vm)) {
  vm_.set_id(random_bits() | 1U);
}

screen_link::~screen_link() {
  for (const auto id : {reading_.pending, writing_.pending})
    if (id) port_.cancel(*id);
}

std::string screen_link::take_output() { return std::exchange(output_, {}); }

bool screen_link::accepts_input() const noexcept { return input_.size() < screen_chunk_bytes; }

std::uint64_t screen_link::due_ms(std::uint64_t now_ms) const noexcept {
  std::uint64_t out = UINT64_MAX;
  for (const auto at : {reading_.not_before_ms, writing_.not_before_ms})
    if (at > now_ms) out = std::min(out, at);
  return out;
}

void screen_link::proceed(std::uint64_t now_ms, bool has_capacity) {
  if (is_due(reading_, now_ms) && has_capacity && output_.empty()) {
    auto call = vm_;
    call.set_step(was_opened_ ? pb::ScreenCall::READ : pb::ScreenCall::OPEN);
    call.set_offset(reading_.offset);
    call.set_wait_ms(screen_long_poll_ms);
    send(reading_, call);
  }
  if (is_due(writing_, now_ms) && was_opened_ && has_input()) {
    auto call = vm_;
    call.set_step(pb::ScreenCall::WRITE);
    call.set_offset(writing_.offset);
    call.set_data(input_.substr(0, screen_input_bytes));
    send(writing_, call);
  }
}

bool screen_link::is_due(direction& l, std::uint64_t now_ms) {
  if (auto why = std::exchange(l.retry_error, std::nullopt)) {
    l.failing_since_ms = l.failing_since_ms.value_or(now_ms);
    l.not_before_ms = now_ms + screen_retry_ms;
    if (now_ms - *l.failing_since_ms >= timeout_ms && !end_reason_) end_reason_ = std::move(why);
  }
  return !end_reason_ && !l.pending && now_ms >= l.not_before_ms;
}

client::request screen_link::close_request() const {
  auto call = vm_;
  call.set_step(pb::ScreenCall::CLOSE);
  return build_request(call, reading_.by_leader);
}

client::request screen_link::build_request(const pb::ScreenCall& call, bool by_leader) const {
  pb::Query q;
  *q.mutable_screen() = call;
  q.set_stale(!by_leader);
  cli::request_context c;
  c.timeout_ms = screen_request_timeout_ms;
  return cli::build::make_request(by_leader ? frame_kind::query : frame_kind::local, q, c);
}

void screen_link::send(direction& l, const pb::ScreenCall& call) {
  l.pending = port_.submit(build_request(call, l.by_leader), [this, &l](const client::reply& r) {
    l.pending.reset();
    if (!end_reason_) on_reply(l, cli::result_of(r));
  });
}

void screen_link::on_reply(direction& l, const cli::command_result& r) {
  if (!r.ok()) {
    auto why = r.failure;
    const bool is_not_located = why.code == errc::not_found || why.code == errc::invalid_state;
    if (is_not_located && !std::exchange(l.by_leader, true)) return;  // retry via the leader
    // While the link is still opening, report any error immediately.
    (was_opened_ && is_transient_screen_error(why.code) ? l.retry_error : end_reason_) =
        std::move(why);
    return;
  }
  const auto& chunk = r.answer->screen();
  if (&l == &reading_) {
    was_opened_ = true;
    output_ += chunk.data();
    l.offset += chunk.data().size();
  } else if (chunk.bytes() > l.offset) {
    input_.erase(0, chunk.bytes() - l.offset);
    l.offset = chunk.bytes();
  } else {
    l.retry_error = make_error(errc::timeout, "the VM's QEMU is not accepting input");
    return;
  }
  l.failing_since_ms.reset();
}

}  // namespace blixard::shell
