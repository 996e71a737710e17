// The causes of errors, for the code that has to tell apart errors with the same code.
#pragma once

#include <cstdint>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard {

// The numbers are part of the wire protocol: only append new ones.
enum class error_cause : std::uint8_t {
  unspecified = 0,
};

inline void set_details(pb::Answer& answer, const error_details& details) {
  answer.clear_details();
  if (details.cause != error_cause::unspecified)
    answer.mutable_details()->set_cause(static_cast<std::uint32_t>(details.cause));
  if (!details.flag.empty()) answer.mutable_details()->set_flag(details.flag);
  for (const auto& name : details.names) answer.mutable_details()->add_names(name);
}

}  // namespace blixard
