// Gives each event a sentence, for people, and a kind, for programs.
//
//   shop/web: told to stop                           vm.stop      a command
//   shop/web: refused to stop it: bob is viewer ...  vm.stop      a failed command, with `error`
//   shop/web: stopped                                vm.stopped   the result
//
// Sentences may change in any release; kinds never change. If events.cpp lists no kind for a code,
// the kind is the event's resource type followed by the name of the code.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/describe/fixes.hpp"
#include "runtime/describe/reasons.hpp"

namespace blixard::describe {

/// Values of the resource type in pb::Event that get special handling.
inline constexpr std::string_view vm_resource = "vm";
inline constexpr std::string_view the_cluster = "cluster";

/// In the numbers of a COMMAND reason, this value means that a limit was removed.
inline constexpr std::uint64_t no_limit = UINT64_MAX;

[[nodiscard]] std::string kind_of(const pb::Event& event);
/// Returns every kind that this version can produce, and their prefixes such as "vm". Sorted.
[[nodiscard]] std::vector<std::string> known_kinds();
/// Fills in `kind` and `text`.
void annotate(pb::Event& event, const namer& names = {});
/// Returns the sentence with its repeat count (pb::VmEvent.times), for events and a VM's history.
[[nodiscard]] std::string times_sentence(const reason& why, std::uint32_t times,
                                         const namer& names);

/// Returns true if the command with that field number in pb::Command has a specific sentence.
[[nodiscard]] bool has_sentence(int command);

/// Returns an empty string for a code of another topic.
[[nodiscard]] std::string event_sentence(const text_context& v, const reason& why);

}  // namespace blixard::describe
