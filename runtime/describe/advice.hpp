// Advice is data (pb::Advice), so that programs and tests can follow it. This builds its steps, and
// writes the sentence for people.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "messages/schema/notifications.pb.h"
#include "runtime/describe/reasons.hpp"

namespace blixard::describe {

using advice_steps = std::vector<pb::Advice::Step>;

[[nodiscard]] pb::Advice::Step run_step(const std::vector<std::string>& command);
[[nodiscard]] pb::Advice::Step inspect_step(const std::vector<std::string>& command);
[[nodiscard]] pb::Advice::Step manual_step(pb::Advice::Action action, std::uint64_t node = 0,
                                           std::string pool = {});
[[nodiscard]] pb::Advice advice_of(const advice_steps& steps, std::string when = {});
[[nodiscard]] pb::Advice lossy_advice_of(const advice_steps& steps, std::string when = {});

[[nodiscard]] std::string advice_sentence(std::span<const pb::Advice> alternatives,
                                          const namer& names = {});

}  // namespace blixard::describe
