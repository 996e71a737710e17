#include "runtime/vm/host/start_queue.hpp"

#include <algorithm>

namespace blixard::vm {

bool start_queue::ask(std::uint64_t vm, std::uint64_t now_ms) {
  std::erase_if(turn_ends_ms_, [&](const auto& turn) { return turn.second <= now_ms; });
  if (turn_ends_ms_.contains(vm)) return true;
  if (!std::ranges::contains(waiting_, vm)) waiting_.push_back(vm);
  if (!is_next(vm)) return false;
  waiting_.pop_front();
  turn_ends_ms_[vm] = now_ms + turn_max_ms;
  return true;
}

bool start_queue::is_next(std::uint64_t vm) const {
  return turn_ends_ms_.size() < turns_ && !waiting_.empty() && waiting_.front() == vm;
}

void start_queue::leave(std::uint64_t vm) {
  std::erase(waiting_, vm);
  turn_ends_ms_.erase(vm);
}

}  // namespace blixard::vm
