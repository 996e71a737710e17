// What an event says: a sentence for people, and a kind for programs.
//
//   shop/web: told to stop                           vm.stop      a command: its own words
//   shop/web: refused to stop it: bob is viewer ...  vm.stop      the same, with `error`
//   shop/web: stopped                                vm.stopped   what came of it
//
// Sentences may change in any release, kinds in none. A kind that events.cpp does not name is the
// event's noun and the name of its code.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/describe/fixes.hpp"
#include "runtime/describe/reasons.hpp"

namespace blixard::describe {

/// Of pb::Event.noun, those that code tells apart.
inline constexpr std::string_view a_vm = "vm";
inline constexpr std::string_view the_cluster = "cluster";

/// Of a limit among the numbers of COMMAND: there is none any more.
inline constexpr std::uint64_t no_limit = UINT64_MAX;

[[nodiscard]] std::string kind_of(const pb::Event& event);
/// Each kind that this program can give, and their first words. Sorted.
[[nodiscard]] std::vector<std::string> known_kinds();
/// Fills in `kind` and `text`.
void put_words(pb::Event& event, const namer& names = {});
/// As a VM's history has it, too. `times`: pb::VmEvent.times.
[[nodiscard]] std::string say_times(const reason& why, std::uint32_t times, const namer& names);

/// Whether that field of pb::Command has a sentence of its own.
[[nodiscard]] bool has_sentence(int command);

/// For say(). Empty: the code is none of those of events.
[[nodiscard]] std::string of_event(const voice& v, const reason& why);

}  // namespace blixard::describe
