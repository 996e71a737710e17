// Helpers for building requests: parsing flag values, errors that name the flag, and encoding
// (INTERNAL to the resources).
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/text_table.hpp"
#include "runtime/cli/core/build.hpp"

namespace blixard::cli::build {

using checked = tl::expected<void, error>;

[[nodiscard]] tl::unexpected<error> refuse(std::string message, std::string_view hint = {},
                                           errc code = errc::invalid_argument);
/// Refuses a flag with the message "FLAG REST", such as "--for needs --keep-replicas".
[[nodiscard]] tl::unexpected<error> refuse_flag(std::string_view flag, const std::string& rest,
                                                std::string_view hint = {});
/// Refuses a flag's value with the message "FLAG: WHY".
[[nodiscard]] tl::unexpected<error> refuse_value(std::string_view flag, const std::string& why,
                                                 std::string_view hint = {});
/// Prefixes the message of a value parser's error with "FLAG: ".
[[nodiscard]] tl::unexpected<error> at_flag(std::string_view flag, error e);
/// Returns excerpt(text) in quotes.
[[nodiscard]] std::string quoted(std::string_view text);

[[nodiscard]] request make_request(frame_kind kind, const google::protobuf::MessageLite& body,
                                   const request_context& c);
/// Builds a command for the Raft log, with its operation ID and the proposer's time.
[[nodiscard]] request propose(frame_kind kind, pb::Command& command, const request_context& c);

[[nodiscard]] bool appends_to_log(const request& r) noexcept;
/// Returns true for those, and for the forced removal of a member.
[[nodiscard]] bool can_be_tried(const request& r);
/// Turns such a request into its dry run.
[[nodiscard]] request dry_run_of(const request& command);
/// Adds the conditions to a request that appends to the log. A `now_ms` other than 0 replaces its
/// time.
[[nodiscard]] request with_conditions(request r, const command_conditions& conditions,
                                      std::int64_t now_ms = 0);
/// Builds a linearizable read or, with --stale, a read of the connected node's local state.
[[nodiscard]] request read_request(pb::Query& query, const invocation& i, const request_context& c);

[[nodiscard]] std::string tenant_of(const invocation& i);
/// Checks that the first argument and --tenant are valid names.
[[nodiscard]] checked check_vm(const invocation& i);
[[nodiscard]] tl::expected<std::uint64_t, error> node_number(std::string_view text);

struct bounds {
  std::uint64_t min = 0;
  std::uint64_t max = UINT64_MAX;
};
/// Parses a numeric flag within `b`. Returns `absent` if the flag is not given.
[[nodiscard]] tl::expected<std::uint64_t, error> number_flag(const invocation& i,
                                                             std::string_view flag, bounds b,
                                                             std::uint64_t absent);
/// Parses a size flag into bytes. Returns 0 if the flag is not given.
[[nodiscard]] tl::expected<std::uint64_t, error> size_flag(const invocation& i,
                                                           std::string_view flag);

/// Parses a duration flag into seconds, from 1 to `max_seconds`. Returns 0 if it is not given.
[[nodiscard]] tl::expected<std::uint32_t, error> seconds_flag(const invocation& i,
                                                              std::string_view flag,
                                                              std::uint32_t max_seconds);

/// Parses --limit; 0 means the node's default.
[[nodiscard]] tl::expected<std::uint32_t, error> limit_flag(const invocation& i);

using constraints = google::protobuf::RepeatedPtrField<pb::Constraint>;
/// Adds a label constraint for each value of `flag`: "K=V", "K", "!K" or "K!=V".
[[nodiscard]] checked add_constraints(const invocation& i, std::string_view flag, constraints& to);

/// Splits `text` at commas, removes spaces except between digits, and converts it to lower case.
[[nodiscard]] std::vector<std::string> comma_parts(std::string_view text);

}  // namespace blixard::cli::build
