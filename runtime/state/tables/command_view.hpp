// A put read straight from the entry's bytes: the hot command, without a Protobuf object between.
//
// Decodes a pb::Command whose operation is kv_put into views of its bytes. Whatever is not plainly
// that (another operation, unknown or repeated fields, text that Protobuf would have to check)
// gives nothing, and the caller parses it the ordinary way: the two agree wherever both answer.
//
// And who may propose a command, by its outermost tags alone.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "messages/buffer.hpp"
#include "messages/errc.hpp"
#include "messages/frame.hpp"

namespace blixard::state {

struct kv_put_view {
  std::string_view client;
  std::uint64_t seq = 0;
  std::string_view key;
  slice value;
  bool if_version_set = false;
  std::uint64_t if_version = 0;
};

[[nodiscard]] std::optional<kv_put_view> view_kv_put(const slice& command);

/// Whether a client may send this command in a frame of that kind (command or planned). What nodes
/// say of themselves and of each other (a registration, a report, who is down) and where a VM goes
/// are not a client's to say: permission_denied. No command: invalid_argument. One that not all
/// members know at the cluster's level (level.hpp): unsupported. Else ok.
[[nodiscard]] errc judge_client_command(frame_kind kind, const slice& command,
                                        std::uint32_t level) noexcept;

/// What a command or a query is about, as far as the door looks.
enum class subject : std::uint8_t {
  key_read,
  key_write,
  permissions,  // gives or takes them
  invitation,   // what a host that has one asks
  forged,       // says itself who asks
  unreadable,   // to its end; or is about two things
  other
};
[[nodiscard]] subject subject_of(frame_kind kind, const slice& body) noexcept;

}  // namespace blixard::state
