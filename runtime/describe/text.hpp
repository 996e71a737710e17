// Formats names and amounts for sentences. At feature levels 0 and 1 it uses only integer
// arithmetic, because all members must produce identical text.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "messages/schema/cluster.pb.h"

namespace blixard::describe {

/// Returns format_size(), or at feature levels 0 and 1 the released form, such as "1.5 GiB".
[[nodiscard]] std::string size_text(std::uint64_t bytes, std::uint32_t level);
/// Puts the text in single quotes. Truncates it to 64 bytes, and escapes bytes that are not
/// printable ASCII as \xNN.
[[nodiscard]] std::string quote(std::string_view text);
/// Truncates the text to at most `max` bytes without splitting a UTF-8 character.
[[nodiscard]] std::string bounded(std::string_view utf8, std::size_t max);
/// auto | qemu | process
[[nodiscard]] std::string_view backend_name(pb::Backend b) noexcept;
/// running | stopped | paused | deleted
[[nodiscard]] std::string_view desired_name(pb::Desired d) noexcept;
/// pending | scheduled | ...
[[nodiscard]] std::string_view phase_name(pb::Phase p) noexcept;
/// most_available | least_available | round_robin | manual
[[nodiscard]] std::string_view strategy_name(pb::Strategy s) noexcept;
/// joining | ready | ...
[[nodiscard]] std::string_view node_state_name(pb::NodeState s) noexcept;

}  // namespace blixard::describe
