// One copy of a disk as files on this node.
//
//   disks/UUID/data      sparse, raw
//   disks/UUID/stamp     what the copy is worth (stamp.hpp)
//   disks/UUID/vm.json   whose it is
//   disks/UUID/lock      whoever writes to the copy holds it (flock)
//
// Nothing is ever deleted or made smaller here. Different threads may call different functions at
// the same time. Errors are those of the system (system_error).
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"

namespace blixard::disks {

/// The folder of a disk under a node's data directory; `uuid` in text.
[[nodiscard]] std::string directory_of(const std::string& data_dir, const std::string& uuid);

/// The lock of the copy in that folder. Errors: conflict, where somebody writes to it.
[[nodiscard]] tl::expected<unique_fd, error> lock_copy(const std::string& directory);
/// What vm.json says there; empty where there is none.
[[nodiscard]] tl::expected<std::string, error> owner_in(const std::string& directory);

class replica_file {
 public:
  replica_file() = default;  // none
  /// Makes what is missing, and the file larger where it has less than `bytes`; durable on return.
  /// Nothing of it is in memory then that is not on the disk. `owner`: the text of vm.json. Errors:
  /// also those of lock_copy.
  [[nodiscard]] static tl::expected<replica_file, error> open(const std::string& data_dir,
                                                              const std::string& uuid,
                                                              std::uint64_t bytes,
                                                              std::string_view owner);

  [[nodiscard]] std::uint64_t bytes() const noexcept { return bytes_; }
  [[nodiscard]] int fd() const noexcept { return data_.get(); }
  [[nodiscard]] const std::string& directory() const noexcept { return directory_; }

  [[nodiscard]] tl::expected<void, error> write(std::uint64_t offset,
                                                std::span<const std::byte> bytes) const;
  /// Frees the space where the file system can.
  [[nodiscard]] tl::expected<void, error> zeroes(std::uint64_t offset, std::uint64_t length) const;
  /// Once it has failed, the next one may say that all is well, and it is not: what was written
  /// since the last good one is lost, and the file has to be opened anew.
  [[nodiscard]] tl::expected<void, error> sync() const;

 private:
  std::string directory_;
  unique_fd lock_;
  unique_fd data_;
  std::uint64_t bytes_ = 0;
};

}  // namespace blixard::disks
