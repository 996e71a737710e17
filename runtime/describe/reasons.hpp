// Turns reason codes into sentences.
//
// The replicated state, node reports and placement decisions contain codes (pb::Why). The sentences
// are generated only when an answer is sent. Rewording a sentence therefore changes no state, and
// no program needs to parse one.
//
// Clusters at feature levels 0 and 1 store the sentences themselves. For these levels a sentence
// must stay exactly as the released versions write it, so a reworded sentence must depend on
// `level`.
//
// Scripts rely on a finished VM's reason starting with "finished".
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

[[nodiscard]] reason make_reason(reason::Code code, std::initializer_list<std::uint64_t> n = {},
                                 std::initializer_list<std::string_view> names = {});
/// Wraps text from another program, such as QEMU, in a reason. Empty text gives an empty reason.
[[nodiscard]] reason verbatim_reason(std::string_view text);
/// Returns `why` with `cause` attached, unless `cause` is empty.
[[nodiscard]] reason because(reason why, const reason& cause);

/// Replaces the strategy in a PLACED reason if the VM is pinned to its node.
inline constexpr std::uint64_t is_pinned = 100;

/// Returns a node's name for use in a sentence. If null, nodes are shown by id.
using namer = std::function<std::string(std::uint64_t node)>;

/// Returns the sentence for a reason, or an empty string for an empty reason. A code from a newer
/// version is shown as its number and its values.
[[nodiscard]] std::string sentence_for(const reason& why, std::uint32_t level = limits::level,
                                       const namer& names = {});

/// Joins the suggested fixes into one sentence.
[[nodiscard]] std::string fixes_sentence(const reasons& fixes, std::uint32_t level = limits::level,
                                         const namer& names = {});

/// Formats a list of nodes: "node 3", "nodes 3 and 5".
[[nodiscard]] std::string node_names(const google::protobuf::RepeatedField<std::uint64_t>& nodes,
                                     const namer& names = {});

}  // namespace blixard::describe
