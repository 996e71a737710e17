#include "actors/node_state/read_scheduler.hpp"

#include "actors/frames.hpp"

namespace blixard::actors {
namespace {

caller caller_of(const origin& from) noexcept {
  return {from.where == origin::kind::peer ? from.peer : node_id{},
          from.where == origin::kind::connection ? from.connection : connection_id{}};
}

}  // namespace

bool read_scheduler::can_accept(const caller& who) const {
  const bool is_remote = who.peer || who.connection;
  return !is_remote || !accepts_answers_ || accepts_answers_(who);
}

bool read_scheduler::is_due(const origin& from) const {
  const auto who = caller_of(from);
  const bool is_next = reads_.empty() || !reads_.has(who);
  return is_next && !is_budget_spent() && can_accept(who);
}

// Delaying a read is safe: it only sees a newer state than required.
bool read_scheduler::wait(const origin& from, const frame_ptr& query, bool is_list) {
  if (reads_.size() + lists_waiting_.size() >= limits::reads_max) return false;
  (is_list ? lists_waiting_ : reads_).add(caller_of(from), {from, with_own_memory(query)});
  return true;
}

void read_scheduler::expire(std::uint64_t now_ns) {
  for (auto* waiting : {&reads_, &lists_waiting_})
    if (!waiting->empty())
      waiting->drop_if([now_ns](const read_request& r) { return r.from.is_late(now_ns); });
}

void read_scheduler::drop_lists() {
  lists_->cancelled.store(true, std::memory_order_relaxed);
  lists_ = std::make_shared<list_workers>();
}

}  // namespace blixard::actors
