// What `vm import` is given: a description, and for each disk the stretches of files that it is
// made of. Only headers are read here.
//
//   FILE|FOLDER ─► descriptor ─► description ─► shelf: its files ─► extents and layers
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/imports/allowed_files.hpp"
#include "runtime/imports/description.hpp"

namespace blixard::imports {

/// These three as messages/schema/imports.proto has them.
struct layer {
  stretch file;
  std::string format;
  std::string hash;  // that a manifest promises: sha256 or sha512; empty: none does
};
struct extent {
  std::vector<layer> layers;
  std::uint64_t bytes = 0;
};
struct source_disk {
  std::string name;  // of its first file, for a person; empty: it has none
  std::vector<extent> extents;

  [[nodiscard]] std::uint64_t bytes() const noexcept;
};

struct source {
  description vm;  // with the problems of its files, too
  /// One for each of the description's; without extents where there is a problem.
  std::vector<source_disk> disks;
  std::optional<source_disk> variables;
  std::optional<source_disk> tpm;
};

/// `directories`: where else files may be (allowed_files.hpp). Errors: there is not even a
/// description.
[[nodiscard]] tl::expected<source, error> open_source(const std::string& path,
                                                      const std::vector<std::string>& directories);

}  // namespace blixard::imports
