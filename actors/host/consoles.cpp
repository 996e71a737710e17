#include "actors/host/consoles.hpp"

#include <algorithm>
#include <utility>

#include "actors/frames.hpp"
#include "messages/domain/error_details.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/guard/shared/console_input.hpp"
#include "runtime/guard/shared/record.hpp"
#include "runtime/net/io/loop.hpp"
#include "runtime/vm/guest/guest_request.hpp"

namespace blixard::actors {
namespace {

// Kept small because console output shares a connection with heartbeats.
constexpr std::size_t chunk_max_bytes = 64 * limits::KiB;
constexpr std::size_t readers_max = 4096;
constexpr std::uint32_t wait_max_ms = 30'000;

}  // namespace

std::string consoles::console_file_path(std::uint64_t vm, const char* name) const {
  return supervisor_.directory_of(vm_id{vm}) + "/" + name;
}

void consoles::answer(const console_request& r, vm::console_bytes chunk) const {
  pb::Answer a;
  a.set_index(r.index.value());
  a.set_term(info_.flags->term().value());
  a.set_node(info_.self.value());
  a.mutable_console()->set_offset(chunk.offset);
  a.mutable_console()->set_data(std::move(chunk.data));
  caf::anon_send(to_.router, answers{{{r.from, answer_frame(r.from.request, a)}}});
}

void consoles::refuse(const console_request& r, const error& e) const {
  caf::anon_send(to_.router, answers{{{r.from, error_answer(r.from.request, e, info_.self)}}});
}

/// The supervisor calls `done` on its own thread.
void consoles::handle_guest_request(const console_request& r, pb::Query q) const {
  const auto done = [router = to_.router, from = r.from, index = r.index,
                     in_term = info_.flags->term(),
                     self = info_.self](tl::expected<pb::Answer, error> result) {
    pb::Answer a;
    if (result) {
      a = std::move(*result);
    } else {
      set_error(a, result.error());
      a.set_retry_after_ms(result.error().retry_after_ms);
    }
    a.set_index(index.value());
    a.set_term(in_term.value());
    a.set_node(self.value());
    caf::anon_send(router, answers{{{from, answer_frame(from.request, a)}}});
  };
  supervisor_.handle_guest_request(vm_id{r.vm}, {std::move(q), done});
}

void consoles::handle(const console_request& r) {
  const auto now = net::monotonic_ns();
  pb::Query q;
  if (r.from.is_late(now) || !parse(q, r.query->body())) return;
  if (q.has_guest_exec() || q.has_guest_file() || q.has_screen())
    return handle_guest_request(r, std::move(q));
  if (q.has_console_write()) {
    const auto typed = vm::write_console_input(console_file_path(r.vm, vm::name_of::typed),
                                               q.console_write().data());
    return typed ? answer(r, {}) : refuse(r, typed.error());
  }
  const auto& wanted = q.console_read();
  const auto file = console_file_path(r.vm, vm::name_of::console);
  // Take the mark before reading, so that output written in the meantime counts as new.
  const auto seen = vm::console_mark_of(file);
  auto chunk = wanted.back() != 0 ? vm::read_last_bytes(
                                        file, std::min<std::size_t>(wanted.back(), chunk_max_bytes))
                                  : vm::read_bytes(file, wanted.offset(), chunk_max_bytes);
  if (!chunk.data.empty() || wanted.wait_ms() == 0 || waiting_.size() >= readers_max)
    return answer(r, std::move(chunk));
  const auto wait_ms = std::min(wanted.wait_ms(), wait_max_ms);
  waiting_.push_back({r, chunk.offset, now + wait_ms * std::uint64_t{1'000'000}, seen});
}

void consoles::poll() {
  const auto now = net::monotonic_ns();
  std::erase_if(waiting_, [&](reader& w) {
    if (w.request.from.is_late(now)) return true;
    const auto file = console_file_path(w.request.vm, vm::name_of::console);
    const auto seen = vm::console_mark_of(file);
    if (seen == w.seen && now < w.until_ns) return false;
    auto chunk = vm::read_bytes(file, w.offset, chunk_max_bytes);
    w.seen = seen;
    if (chunk.data.empty() && now < w.until_ns) return false;
    answer(w.request, std::move(chunk));
    return true;
  });
}

}  // namespace blixard::actors
