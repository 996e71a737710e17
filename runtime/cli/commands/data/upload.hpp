// A file of this side goes to a node, piece by piece (INTERNAL to the procedures). One that was
// broken off goes on where it ended: the upload's id is made of the file's path, size and time, so
// that the next try finds it.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/schema/images.pb.h"
#include "messages/unique_fd.hpp"
#include "runtime/cli/commands/data/backup_archive.hpp"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {

class upload {
 public:
  /// `subject`: what the progress is about, as in "image web". `path`: as the user gave it.
  upload(std::string subject, std::string path, std::uint32_t timeout_ms)
      : subject_(std::move(subject)), path_(std::move(path)), timeout_ms_(timeout_ms) {}

  /// Errors: not_found, invalid_argument.
  [[nodiscard]] tl::expected<void, error> open();
  /// Instead: `bytes` of the file or block device, from `offset` on. Errors: as above.
  [[nodiscard]] tl::expected<void, error> open(std::uint64_t offset, std::uint64_t bytes);
  /// Instead: it is the next disk of that archive, and has so many bytes. It is sent as it comes,
  /// and only its last piece can be sent again.
  void open(archive_reader& from, std::uint64_t bytes);
  /// `on`: which node; 0: the one that is asked. @pre open()
  [[nodiscard]] task::step start(node_id on, pb::Upload::Purpose purpose);
  /// Takes an answer. Nothing: it has ended, see end().
  [[nodiscard]] std::optional<task::step> on_reply(const reply& r);
  [[nodiscard]] task::step on_timer() { return awaits_archive_ ? send_next() : ask_how_far(); }
  /// Whether all of it is on node().
  [[nodiscard]] const command_result& end() const noexcept { return end_; }
  [[nodiscard]] node_id node() const noexcept { return on_; }
  /// pb::Upload.id. Another one when the file changes.
  [[nodiscard]] std::uint64_t id() const noexcept { return id_; }

 private:
  [[nodiscard]] task::step ask_how_far();
  [[nodiscard]] task::step send_more();
  [[nodiscard]] task::step send_next();
  [[nodiscard]] request chunk_with(std::string data);
  [[nodiscard]] bool is_changed() const;
  [[nodiscard]] std::optional<task::step> finish(command_result r);

  const std::string subject_;
  const std::string path_;
  const std::uint32_t timeout_ms_;
  unique_fd file_;
  archive_reader* archive_ = nullptr;  // instead
  std::string held_;                   // the last piece of that
  std::uint64_t taken_ = 0;            // up to its end
  bool awaits_archive_ = false;
  std::uint64_t id_ = 0;
  std::uint64_t offset_ = 0;  // in the file, of what is sent
  bool is_part_ = false;
  std::uint64_t size_ = 0;
  std::uint64_t takes_ = 0;  // of these, without holes
  node_id on_;
  pb::Upload::Purpose purpose_;
  std::optional<std::uint64_t> sent_;  // up to there; nothing: it is not known how far it is
  std::uint64_t done_ = 0;             // that is there
  int under_way_ = 0;                  // pieces
  bool is_in_order_ = true;            // none was lost
  std::optional<command_result> failed_;
  int tries_ = 0;
  command_result end_;
};

/// Nodes know a file that was uploaded by no name: FILE in their words is that path.
[[nodiscard]] command_result in_words_of(command_result r, const std::string& path,
                                         const std::string& word = "FILE");

}  // namespace blixard::cli
