// The `meta` file holds the term, vote and commit hint. It is small, often rewritten, and critical:
// a node that forgets its vote can help to elect two leaders.
//
// Two slots are written alternately, so the last durable value is never overwritten. Each slot has
// two copies, 8 KiB apart, so a single bad sector cannot destroy the newest value:
//
//   offset 0       4096    8192    12288
//          slot A  slot B  slot A  slot B      512 bytes each, with a checksum
//
// A 512-byte sector is written atomically. If both copies of a slot are unreadable, the cause is
// therefore damage rather than a crash, and it is reported as damage.
//
// The file stores its own identity (file_identity.hpp). If the identity does not match, the file is
// a copy, so its vote and the log next to it may be out of date. The file is recreated by a rename
// at each start. An original therefore never looks like a copy, and a copy looks like an original
// only after it has been marked as restored.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "messages/entry.hpp"
#include "runtime/consensus/storage/file_system.hpp"
#include "runtime/consensus/storage/format.hpp"

namespace blixard::storage {

struct meta_state {
  hard_state hard;         // `commit` is a hint and never exceeds the durable log
  wal_position durable;    // the log was durable up to here
  log_index last_index;    // last index of the log at `durable`
  log_index repair_to;     // see recovery::repair_to
  std::uint64_t salt = 0;  // for the log's records (see incarnation_of()); never changes

  friend bool operator==(const meta_state&, const meta_state&) = default;
};

struct loaded_meta {
  meta_state state;
  std::uint64_t version = 0;  // incremented by each write
  unsigned bad_copies = 0;    // number of unreadable copies, out of four
  bool damaged = false;       // both copies of a slot are bad; the newest value may be lost
  bool missing = false;       // the file does not exist
  bool copied = false;        // the stored identity belongs to a different file
};

class meta_file {
 public:
  static constexpr std::string_view name = "meta";

  /// Reads the file without changing it.
  [[nodiscard]] static result<loaded_meta> load(file_system& fs, const std::string& dir,
                                                node_id node);
  /// make() creates the file with `state` in both slots; durable on return. It replaces the old
  /// file, whose version was `version`. The new version is higher by versions_per_create.
  static constexpr std::uint64_t versions_per_create = 2;
  [[nodiscard]] static result<meta_file> make(file_system& fs, const std::string& dir, node_id node,
                                              const meta_state& state, std::uint64_t version);

  /// Recreates the file with `state` and a new identity. From then on, any earlier copy is
  /// recognized as a copy, even if its bytes are written into this file.
  [[nodiscard]] result<void> renew(file_system& fs, const std::string& dir,
                                   const meta_state& state);

  /// Writes without syncing. The data survives a process crash, but perhaps not a power failure.
  [[nodiscard]] result<void> write(const meta_state& state);
  [[nodiscard]] result<void> sync();
  [[nodiscard]] const meta_state& written() const noexcept { return written_; }
  [[nodiscard]] bool dirty() const noexcept { return dirty_; }

 private:
  meta_file(std::unique_ptr<file> f, node_id node) : file_(std::move(f)), node_(node) {}

  std::unique_ptr<file> file_;
  node_id node_;
  file_identity identity_;  // this file's identity, which is also stored in it
  meta_state written_;
  std::uint64_t version_ = 0;
  unsigned slot_ = 0;   // the slot that may be overwritten; the other one is durable
  bool dirty_ = false;  // the slot was written but not synced
};

}  // namespace blixard::storage
