// Translates between node names and node IDs, in commands and in text output.
//
// The protocol uses only IDs. The client fetches the names from the node it is connected to. It
// replaces node names in a command with IDs before running it, and shows the IDs in the answer as
// names.
#pragma once

#include <cstdint>
#include <map>
#include <set>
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
  /// Reads the names from a node list. Any other answer gives no names.
  explicit node_names(const command_result& answer);

  /// Records a name. Ignores a default name, and a name that looks like a node ID.
  void add(std::uint64_t id, const std::string& name);

  /// Returns the node's name ("alpha"), or its ID ("3") if it has no name of its own.
  [[nodiscard]] std::string of(std::uint64_t id) const;
  /// Returns a list such as "1, alpha".
  [[nodiscard]] std::string of(const google::protobuf::RepeatedField<std::uint64_t>& ids) const;
  /// Replaces the node IDs in a sentence such as "node 3 is full" with names.
  [[nodiscard]] std::string in(std::string_view sentence) const;
  /// Looks up a name. Errors: not_found; conflict if several nodes have that name.
  [[nodiscard]] tl::expected<std::uint64_t, error> id_of(std::string_view name) const;

 private:
  std::map<std::uint64_t, std::string> names_;
  std::set<std::string> ambiguous_;  // as on cloned hosts
};

enum class names_from : std::uint8_t {
  this_node,  // answers immediately, even without a majority
  leader,
};
[[nodiscard]] request node_names_request(std::uint32_t timeout_ms, names_from source);
/// Returns true if the answer to names_from::this_node came from a witness. A witness stores no
/// names, but it forwards a names_from::leader query.
[[nodiscard]] bool is_from_a_witness(const command_result& answer);

/// Returns true if the command refers to a node by name.
[[nodiscard]] bool has_node_names(const invocation& inv);
/// Replaces the command's node names with IDs. Errors: see id_of().
[[nodiscard]] tl::expected<void, error> resolve_node_names(const node_names& names,
                                                           invocation& inv);

/// Returns true if the command may print node IDs while it is still running.
[[nodiscard]] bool prints_nodes_while_running(const invocation& inv);

}  // namespace blixard::cli
