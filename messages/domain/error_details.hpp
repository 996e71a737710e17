// The causes of errors, and how an error travels in an answer. Code that has to tell apart errors
// with the same code looks at their details (messages/errc.hpp), and never at their text.
#pragma once

#include <cstddef>
#include <cstdint>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard {

// The numbers are part of the wire protocol: only append new ones.
enum class error_cause : std::uint8_t {
  unspecified = 0,
  sequence_reused = 1,     // the client has used the sequence number for another command
  sequence_forgotten = 2,  // its session no longer has the answer for the sequence number
  no_such_pool = 3,
  pool_not_mounted = 4,
  default_guest_lacks_agent = 5,
  malformed_backup = 6,  // restic has delivered it, but its content is invalid
  unknown_restic_failure = 7,
};

/// Turns the answer into the error, and drops its result.
inline void set_error(pb::Answer& answer, const error& why) {
  answer.clear_result();
  answer.set_error(static_cast<std::uint32_t>(why.code));
  answer.set_message(why.message);
  answer.set_hint(why.hint);
  answer.set_retry_after_ms(why.retry_after_ms);
  answer.clear_details();
  if (why.details.cause != error_cause::unspecified)
    answer.mutable_details()->set_cause(static_cast<std::uint32_t>(why.details.cause));
  if (!why.details.flag.empty()) answer.mutable_details()->set_flag(why.details.flag);
  // A longer name belongs to no object, and sessions would have to remember it.
  constexpr std::size_t name_max_bytes = 255;
  for (const auto& name : why.details.names)
    if (name.size() <= name_max_bytes) answer.mutable_details()->add_names(name);
}

[[nodiscard]] inline error_details details_of(const pb::Answer& answer) {
  const auto& details = answer.details();
  return {details.cause() <= UINT8_MAX ? static_cast<error_cause>(details.cause())
                                       : error_cause::unspecified,
          details.flag(),
          {details.names().begin(), details.names().end()}};
}

[[nodiscard]] inline error error_in(const pb::Answer& answer) {
  return make_error(static_cast<errc>(answer.error()), answer.message(), answer.hint(),
                    details_of(answer));
}

}  // namespace blixard
