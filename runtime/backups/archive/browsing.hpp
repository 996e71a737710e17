// The protocol of the temporary VM that reads the files in a backup (scripts/guest-browse). That VM
// has mounted a guest's file systems, so nothing that it says is trusted. Pure.
//
//   node   list SKIPPED COUNT PATH, or get 0 0 PATH
//   VM     data SIZE, and that many bytes    ◄─┐
//   node   more, or stop                     ──┘
//   VM     unreadable TEXT, note TEXT or unlisted COUNT, for what the answer lacks; in hexadecimal
//   VM     end STATUS MESSAGE
//
// Before the first request, the first port gets the plugin for ntfs-3g. If this protocol changes,
// so must its number in scripts/guest, which makes nodes refuse an older VM.
//
// A listing has fields that end with a slash, which no name contains. A download begins with a
// line that has the size of the file, or "tar".
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <utility>

#include "messages/errc.hpp"
#include "messages/schema/restores.pb.h"

namespace blixard::archive {

/// Returns a name as it is shown and typed: with \xNN for a backslash, a control character, and a
/// byte that is not UTF-8.
[[nodiscard]] std::string escaped_name(std::string_view bytes);
/// Returns the bytes of a typed path, without extra slashes. Errors: invalid_argument.
[[nodiscard]] tl::expected<std::string, error> path_in_backup(std::string_view typed);

/// A name has at most 255 characters.
inline constexpr std::size_t listing_max_bytes = std::size_t{2} << 20U;
/// Adds the entries and sets `next`. Errors: invalid_state.
[[nodiscard]] tl::expected<void, error> parse_listing(std::string_view text,
                                                      const pb::BackupRead& asked,
                                                      pb::BackupFiles& to);

/// Returns "A; B; C; and 5 more" for the content that cannot be read.
[[nodiscard]] std::string unreadable_summary(const pb::BackupGaps& gaps);

/// The node's end of one port of the VM, which serves one request at a time.
class browse_channel {
 public:
  static constexpr std::size_t piece_max_bytes = std::size_t{512} << 10U;
  static constexpr std::size_t buffered_max_bytes = 4 * piece_max_bytes;
  static constexpr int gaps_listed_max = 100;  // in each list of pb::BackupGaps

  /// Precondition: is_idle(). Errors: those of path_in_backup().
  [[nodiscard]] tl::expected<void, error> begin(const pb::BackupRead& request);
  /// Returns the data from `offset` on, and forgets what is before it.
  [[nodiscard]] tl::expected<pb::BackupPiece, error> read(std::uint64_t offset);
  /// Discards the rest of the answer. Later reads fail with `why`.
  void abandon(error why);
  /// Reports that a part of a disk is lost, which the VM may or may not notice. The answer
  /// continues, but is incomplete. If it fails, it does so with `why`.
  void report_damage(error why);

  /// Takes bytes from the VM. Returns false if they break the protocol.
  [[nodiscard]] bool receive(std::string_view bytes);
  [[nodiscard]] std::string take_output() { return std::exchange(output_, {}); }

  [[nodiscard]] bool wants_input() const { return data_.size() < buffered_max_bytes; }
  /// False until the VM has mounted the volumes, which it says with `end`.
  [[nodiscard]] bool has_ended() const { return has_ended_; }
  /// Returns true if the VM has answered, and the client has had all of that.
  [[nodiscard]] bool is_idle() const { return has_ended_ && is_delivered_; }

 private:
  [[nodiscard]] bool take_line(std::string_view line);
  [[nodiscard]] bool take_gap(std::string_view kind, const std::string& text);
  void end(int status, std::string message);

  std::string output_;
  std::string line_;
  std::uint64_t data_left_ = 0;  // of the current part
  std::string data_;
  std::uint64_t offset_ = 0;  // of data_
  pb::BackupRead request_;
  pb::BackupGaps gaps_;
  std::optional<error> damage_;
  std::optional<error> failure_;
  bool has_ended_ = false;
  bool is_delivered_ = true;
};

}  // namespace blixard::archive
