// Nodes by their names: in what a person types, and in what a person reads.
//
// On the wire nodes are numbers. Whoever runs a command asks the node that it talks to which ones
// have names; the numbers in an answer are then shown by these, and a name that stands where a node
// is wanted becomes its number before the command begins.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/format.hpp"

namespace blixard::cli {

class node_names {
 public:
  node_names() = default;
  /// Of a list of nodes; anything else tells of none.
  explicit node_names(const command_result& answer);

  /// One that says no more than the number, or reads as another number, is none.
  void add(std::uint64_t id, const std::string& name);

  /// "3", or "alpha".
  [[nodiscard]] std::string of(std::uint64_t id) const;
  /// "1, alpha".
  [[nodiscard]] std::string of(const google::protobuf::RepeatedField<std::uint64_t>& ids) const;
  /// A sentence that has them by their numbers: "node 3 is full".
  [[nodiscard]] std::string in(std::string_view sentence) const;
  /// Errors: not_found; conflict where several nodes have that name.
  [[nodiscard]] tl::expected<std::uint64_t, error> id_of(std::string_view name) const;

 private:
  std::map<std::uint64_t, std::string> names_;
};

enum class names_from : std::uint8_t {
  this_node,  // at once, also without a majority
  leader,
};
[[nodiscard]] request ask_for_names(std::uint32_t timeout_ms, names_from whom);
/// Of the answer of this node: it knows no names, and passes a question to the leader on.
[[nodiscard]] bool is_from_a_witness(const command_result& answer);

/// Whether something stands for a node that is no number.
[[nodiscard]] bool names_a_node(const invocation& inv);
/// Puts numbers in their places. Errors: as id_of.
[[nodiscard]] tl::expected<void, error> put_numbers(const node_names& names, invocation& inv);

/// Whether a command may speak of nodes before it ends.
[[nodiscard]] bool tells_of_nodes_meanwhile(const invocation& inv);
/// Whether numbers of nodes are in what a person is to read.
[[nodiscard]] bool tells_of_nodes(const command_result& r);

}  // namespace blixard::cli
