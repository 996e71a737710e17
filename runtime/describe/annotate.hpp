// Objects of the replicated state as answers show them: beside each reason stands its sentence, in
// the fields that have had it since the first release.
#pragma once

#include "messages/schema/cluster.pb.h"
#include "runtime/describe/reasons.hpp"

namespace blixard::describe {

void put_words(pb::Vm& vm, const namer& names = {});
void put_words(pb::Decision& decision, const namer& names = {});
/// What is in the answer, of these.
void put_words(pb::Answer& answer, const namer& names = {});

/// Whether put_words would add anything but to its events.
[[nodiscard]] bool has_reasons(const pb::Vm& vm) noexcept;

}  // namespace blixard::describe
