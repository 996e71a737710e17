#include "runtime/consensus/member/put_packer.hpp"

#include <algorithm>

namespace blixard::consensus {

put_packer::pack put_packer::take(std::span<proposal>& waiting, bool may_join) {
  puts_.clear();
  std::size_t taken = 0;
  std::size_t bytes = 0;
  for (auto& p : waiting) {
    const auto before = puts_.size();
    const auto command = p.frame->body().text();
    const auto form = batches::read(frame_kind::command, command, puts_);
    const auto count = puts_.size() - before;
    p.from.batch_size = form == batches::form::batch ? static_cast<std::uint16_t>(count) : 0;
    bytes += command.size();
    const bool joins = may_join && count != 0 && command.size() <= count * batches::put_max_bytes &&
                       puts_.size() <= batches::operations_max && bytes <= entry_max_bytes;
    if (!joins && taken != 0) {
      puts_.resize(before);
      break;
    }
    ++taken;
    if (!joins) break;
  }
  pack out{.proposals = waiting.first(taken),
           .joined = taken == 1 ? slice{} : batches::encode(frame_kind::command, puts_),
           .operations = std::max<std::size_t>(puts_.size(), 1)};
  waiting = waiting.subspan(taken);
  return out;
}

}  // namespace blixard::consensus
