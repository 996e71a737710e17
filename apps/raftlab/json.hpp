// Converts the types of the raftlab protocol to and from JSON.
//
// Keys are written in the order of the protocol specification, so the same input produces the same
// bytes. When reading, a missing value defaults to zero, empty or false, and an invalid value
// throws bad_request.
#pragma once

#include <cstdint>
#include <map>
#include <nlohmann/json.hpp>
#include <stdexcept>
#include <string>
#include <vector>

#include "runtime/consensus/raft/types.hpp"

namespace blixard::raft::lab {

using json = nlohmann::ordered_json;

/// Thrown for an invalid request.
struct bad_request : std::runtime_error {
  using std::runtime_error::runtime_error;
};

/// Maps read contexts between the protocol, where they are any JSON value, and the core, where they
/// are numbers.
class contexts {
 public:
  [[nodiscard]] std::uint64_t intern(const json& value);
  [[nodiscard]] const json& value(std::uint64_t context) const;
  /// Converts one of the core's read rounds to the JSON type (number or string) that the driver
  /// uses for contexts.
  [[nodiscard]] json round(std::uint64_t round) const;

 private:
  std::map<std::string, std::uint64_t> numbers_;
  std::vector<json> values_{json(nullptr)};
};

/// Returns the unsigned number at `key`, or `otherwise` if it is missing.
[[nodiscard]] std::uint64_t number(const json& from, const char* key, std::uint64_t otherwise = 0);
[[nodiscard]] bool flag(const json& from, const char* key, bool otherwise = false);
[[nodiscard]] std::string string(const json& from, const char* key, const char* otherwise = "");
/// Returns the object or array at `key`, or null if it is missing.
[[nodiscard]] const json& part(const json& from, const char* key);

[[nodiscard]] json to_json(const conf_state& conf);
[[nodiscard]] json to_json(const conf_change& change);
[[nodiscard]] json to_json(const entry& e);
[[nodiscard]] json to_json(const std::vector<entry>& entries);
[[nodiscard]] json to_json(const snapshot& snap);
[[nodiscard]] json to_json(const hard_state& hard);
[[nodiscard]] json to_json(const status& s);
[[nodiscard]] json to_json(const message& m, const contexts& known);

[[nodiscard]] conf_state read_conf(const json& from);
[[nodiscard]] conf_change read_change(const json& from);
[[nodiscard]] std::vector<conf_change::single> read_singles(const json& from);
[[nodiscard]] entry read_entry(const json& from);
[[nodiscard]] std::vector<entry> read_entries(const json& from);
[[nodiscard]] std::shared_ptr<const snapshot> read_snapshot(const json& from);
[[nodiscard]] disk_state read_disk(const json& from);
[[nodiscard]] config read_config(node_id id, const json& from);
[[nodiscard]] message read_message(const json& from, contexts& known);

}  // namespace blixard::raft::lab
