// One sentence for each reason: the only place that knows them.
//
// The replicated state, reports of nodes and decisions of the planner have codes (pb::Why). What a
// person reads is made of these when an answer leaves, so that a better word changes no state, and
// no program reads a sentence to find out what is meant.
//
// Clusters of levels 0 and 1 have the sentences themselves in their state. Their words stay as the
// released programs write them, for as long as members of these take part: a new one asks `level`.
//
// Scripts read "finished" at the beginning of a VM's reason.
#pragma once

#include <cstdint>
#include <functional>
#include <initializer_list>
#include <string>
#include <string_view>

#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::describe {

using reason = pb::Why;
using reasons = google::protobuf::RepeatedPtrField<pb::Why>;

/// From that level of the cluster on its state has codes.
inline constexpr std::uint32_t codes_level = 2;

[[nodiscard]] reason make_reason(reason::Code code, std::initializer_list<std::uint64_t> n = {},
                                 std::initializer_list<std::string_view> names = {});
/// What somebody else said, in his own words; none where it is empty.
[[nodiscard]] reason said(std::string_view text);
/// `why`, because of `cause`, where there is one.
[[nodiscard]] reason because(reason why, const reason& cause);

/// Of PLACED, in the place of a strategy: the VM names its node.
inline constexpr std::uint64_t is_pinned = 100;

/// What a node is called in a sentence. Null: by its number.
using namer = std::function<std::string(std::uint64_t node)>;

/// Empty for no reason. Of a code that a newer program has brought: its number, and what it holds.
[[nodiscard]] std::string say(const reason& why, std::uint32_t level = limits::level,
                              const namer& names = {});

/// What would help, in one sentence.
[[nodiscard]] std::string say_fixes(const reasons& fixes, std::uint32_t level = limits::level,
                                    const namer& names = {});

/// "node 3", "nodes 3 and 5".
[[nodiscard]] std::string node_names(const google::protobuf::RepeatedField<std::uint64_t>& nodes,
                                     const namer& names = {});

}  // namespace blixard::describe
