// What the builders of requests share: flags as values, errors that name the flag, the one encoding
// (INTERNAL to the nouns).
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
/// Adds "FLAG: " in front of what a value's parser says.
[[nodiscard]] tl::unexpected<error> at_flag(std::string_view flag, error e);
/// Returns excerpt(text) in quotes.
[[nodiscard]] std::string quoted(std::string_view text);

[[nodiscard]] request make_request(frame_kind kind, const google::protobuf::MessageLite& body,
                                   const request_context& c);
/// A command for the log, with its operation id and the proposer's time.
[[nodiscard]] request propose(frame_kind kind, pb::Command& command, const request_context& c);

/// Linearizable, or from the asked node's own state with --stale.
[[nodiscard]] request ask(pb::Query& query, const invocation& i, const request_context& c);

[[nodiscard]] std::string tenant_of(const invocation& i);
/// The name in front and --tenant are names.
[[nodiscard]] checked check_vm(const invocation& i);
[[nodiscard]] tl::expected<std::uint64_t, error> node_number(std::string_view text);

struct bounds {
  std::uint64_t min = 0;
  std::uint64_t max = UINT64_MAX;
};
/// The number of a flag in its bounds, or `absent`.
[[nodiscard]] tl::expected<std::uint64_t, error> number_flag(const invocation& i,
                                                             std::string_view flag, bounds b,
                                                             std::uint64_t absent);
/// Bytes; 0: not given.
[[nodiscard]] tl::expected<std::uint64_t, error> size_flag(const invocation& i,
                                                           std::string_view flag);

/// Of a list; 0: as many as the node gives.
[[nodiscard]] tl::expected<std::uint32_t, error> limit_flag(const invocation& i);

using constraints = google::protobuf::RepeatedPtrField<pb::Constraint>;
/// Adds what each value of `flag` asks of labels: "K=V", "K", "!K" or "K!=V".
[[nodiscard]] checked add_constraints(const invocation& i, std::string_view flag, constraints& to);

}  // namespace blixard::cli::build
