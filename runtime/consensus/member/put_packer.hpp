// Joins the plain puts that reach the leader together into one log entry, whatever their
// connections (messages/key_batches.hpp). Only neighbours are joined, so commands keep their order.
#pragma once

#include <span>
#include <vector>

#include "messages/key_batches.hpp"
#include "runtime/consensus/member/envelopes.hpp"

namespace blixard::consensus {

class put_packer {
 public:
  static constexpr std::size_t entry_max_bytes = 256 * limits::KiB;

  /// The proposals that become one entry.
  struct pack {
    std::span<proposal> proposals;  // at least one
    slice joined;                   // the entry's command; empty if there is only one proposal
    std::size_t operations = 1;
  };

  /// Takes the next entry from the front of `waiting`, and sets its callers' origin::batch_size.
  /// `may_join` is false while some members do not know batches.
  [[nodiscard]] pack take(std::span<proposal>& waiting, bool may_join);

 private:
  std::vector<batches::operation> puts_;  // reused
};

}  // namespace blixard::consensus
