// Reads commands directly from their encoded bytes, without building a Protobuf object.
//
// `view_kv_put` decodes a kv_put that has a condition or a sequence into views of the entry's
// bytes; messages/key_batches.hpp reads the plain ones. It returns nullopt for anything unusual:
// another operation, unknown or repeated fields, or text that Protobuf would have to validate. The
// caller then parses the command with Protobuf. Both ways give the same result.
//
// The other functions classify a request by its outermost tags, to decide who may send it.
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

/// Checks whether a client may send this command in a frame of that kind (command or planned).
/// Returns ok, or:
/// - permission_denied for commands reserved to nodes, such as registrations, reports, declaring a
///   node down and placement decisions;
/// - invalid_argument if the bytes are not a command;
/// - unsupported if the command needs a higher feature level (level.hpp).
[[nodiscard]] errc check_client_command(frame_kind kind, const slice& command,
                                        std::uint32_t level) noexcept;

/// The categories of commands and queries that the authenticator distinguishes.
enum class subject : std::uint8_t {
  key_read,
  key_write,
  permissions,  // grants or revokes permissions
  invitation,   // a request from a host that has a join token
  sign_in,      // a step of single sign-on, which needs no valid credentials
  session,      // a change to the sessions that only this node knows
  forged,       // the client has set the `who` field itself
  unreadable,   // malformed, or contains two operations
  other
};
[[nodiscard]] subject subject_of(frame_kind kind, const slice& body) noexcept;

}  // namespace blixard::state
