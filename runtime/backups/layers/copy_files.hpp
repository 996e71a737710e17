// The files of a copy (pb::StandbyCopy). Each disk is in its own pool:
//
//   ROOT/copies/CLUSTER-RUN/disk        the VM's own disk, raw; an attached one is disk-NAME
//                           disk.sums   8 bytes for each range of 64 KiB; 0 for zeroes
//                           index       beside the first disk: the backup's index (layer.hpp)
//
// A new copy starts as a reflink of the previous one, and never changes once the state lists it.
#pragma once

#include <cstdint>
#include <functional>
#include <set>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/backups/layers/refresh_plan.hpp"

namespace blixard::backups {

[[nodiscard]] std::string copies_directory(const std::string& data_dir, const std::string& pool);
/// Returns the directory that has the file at this position in the copy's manifest.
[[nodiscard]] std::string directory_of_copy(const std::string& data_dir,
                                            const pb::StandbyCopy& copy, int file);

/// One disk of a copy that is being made. Errors: those of system_error.
class copy_writer {
 public:
  using result = tl::expected<void, error>;

  /// Creates the files at `path`, from those at `base` unless that is empty.
  [[nodiscard]] static tl::expected<copy_writer, error> create(
      const std::string& path, const std::string& base, std::uint64_t bytes,
      const std::function<bool()>& should_continue);

  /// `files` has the untrusted layers of `update`. Writes only the blocks that differ, so that the
  /// others stay shared. Errors: also invalid_state for a malformed layer.
  [[nodiscard]] result apply(const piece_update& update, const std::vector<std::string>& files);
  [[nodiscard]] result sync() const;

 private:
  struct piece_state;
  [[nodiscard]] result apply_layer(const std::string& path, piece_state& piece) const;

  unique_fd disk_;
  unique_fd sums_;
  std::uint64_t bytes_ = 0;
};

/// Reads the pieces of a copy's disk that `is_wanted` selects, and returns those that cannot be
/// read or have other checksums. The result is incomplete if `should_continue` has returned false.
/// Errors: those of a file that may be intact but cannot be opened.
[[nodiscard]] tl::expected<std::set<std::uint32_t>, error> damaged_pieces(
    const std::string& path, std::uint64_t bytes,
    const std::function<bool(std::uint32_t)>& is_wanted,
    const std::function<bool()>& should_continue);

}  // namespace blixard::backups
