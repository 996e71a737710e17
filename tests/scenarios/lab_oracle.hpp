// Records every output of every node and checks Raft's safety properties (Raft paper, figure 3):
//
//   Election Safety         one leader per term
//   Leader Append-Only      a leader's writes start after its last entry
//   Log Matching            an index and a term identify one entry and its predecessor
//   Leader Completeness     a new leader has every entry that was committed earlier
//   State Machine Safety    one entry per committed index, and one configuration after it
//
// It also checks that committed entries are durable on a quorum, that a message is sent only once
// the state it promises is durable (R1), and that a read sees everything that was committed when it
// was requested. A violation throws an exception that describes it.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "tests/scenarios/lab_disk.hpp"

namespace blixard::raft::lab {

class lab_oracle {
 public:
  using node = std::uint64_t;

  /// Called when a node starts from this disk with this applied index. `status` is its first
  /// status.
  void started(node id, const lab_disk& disk, std::uint64_t applied, const json& status);
  void stopped(node id) { nodes_.erase(id); }

  /// Checks an answer to `ready`. `status` was taken right after it, and so was `log` if the node
  /// has just become leader. `disks` holds the disks of all nodes.
  void check_ready(node id, const json& ready, const json& status, const json& log,
                   const std::map<node, lab_disk>& disks);
  /// Checks a node's current commit index. Also called just before the node's configuration can
  /// change.
  void check_commit(node id, const json& status, const std::map<node, lab_disk>& disks);
  /// Checks the answer to an `applied` request.
  void applied(std::uint64_t index, const json& answer);
  /// Checks a message as it leaves its sender.
  void check_sent(const json& msg, const lab_disk& disk) const;
  /// Records that a read was requested.
  void asked(node id, const std::string& ctx);

  [[nodiscard]] std::uint64_t committed() const noexcept {
    return chosen_.empty() ? 0 : chosen_.rbegin()->first;
  }
  /// The highest index that any node has applied entry by entry.
  [[nodiscard]] std::uint64_t applied() const noexcept { return applied_; }
  /// Returns the configuration after `index`, which must be <= applied(). Null means the initial
  /// configuration.
  [[nodiscard]] json conf_at(std::uint64_t index) const;
  [[nodiscard]] std::uint64_t reads_answered() const noexcept { return reads_answered_; }
  [[nodiscard]] std::uint64_t leaders_seen() const noexcept { return leaders_.size(); }
  [[nodiscard]] std::uint64_t confs_seen() const noexcept { return confs_.size(); }
  /// Checks R7: the first committed entry of each term is empty.
  void check_empty_entries() const;

 private:
  using position = std::pair<std::uint64_t, std::uint64_t>;  // term, index
  struct view {
    std::uint64_t base = 0;
    std::uint64_t base_term = 0;
    std::vector<std::uint64_t> terms;  // terms of the entries after `base`
    std::uint64_t leads_in = 0;        // its term if it was leader at the last output, otherwise 0
    std::uint64_t delivered = 0;
    bool witness = false;
    // pending reads, with the commit index at their start
    std::map<std::string, std::uint64_t> reads;

    [[nodiscard]] std::uint64_t last() const noexcept { return base + terms.size(); }
    [[nodiscard]] std::uint64_t term_at(std::uint64_t index) const;
  };

  [[nodiscard]] bool is_witness(node id) const;
  void check_writes(view& v, const json& ready, bool leads);
  void check_written_entry(view& v, const json& e);
  void leads(node id, view& v, const json& status, const json& log);
  void check_delivered(view& v, const json& ready);
  void answered(view& v, const json& ready);

  std::map<node, view> nodes_;
  std::map<std::uint64_t, node> leaders_;  // by term
  /// the content and the previous entry's term
  std::map<position, std::pair<json, std::uint64_t>> entries_;
  std::map<std::uint64_t, std::uint64_t> chosen_;  // by index: the committed entry's term
  std::map<std::uint64_t, json> confs_;            // by the index at which they were applied
  std::uint64_t applied_ = 0;
  std::uint64_t reads_answered_ = 0;
};

/// Returns true if a majority of the voters satisfies `holds`, in both halves of a joint
/// configuration.
template <class Holds>
[[nodiscard]] bool quorum_holds(const json& conf, const Holds& holds) {
  for (const char* half : {"voters", "outgoing"}) {
    std::size_t yes = 0;
    for (const json& id : conf[half]) yes += holds(id.get<std::uint64_t>()) ? 1U : 0U;
    if (!conf[half].empty() && yes < conf[half].size() / 2 + 1) return false;
  }
  return true;
}

}  // namespace blixard::raft::lab
