// FILE.json: what VM a backup is of. `backup create` writes it beside the VM's disks, `backup
// restore` reads it (INTERNAL to both).
//
//   web.qcow2                         the VM's own disk: FILE, as the user names it
//   web.data.1f3a9c02e5b7d846.qcow2   one that was attached, `data`
//   web.qcow2.json                    the VM; of each file its number, size and sha256
//
// The number is drawn: no two backups have a name in common but FILE, which its owner chooses. It
// stands in the file, too, so that one that took the place of another is found by its first bytes.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::archive {

struct manifest {
  struct file {
    std::string disk;  // its name, of one that was attached; empty: the VM's own
    std::string path;
    std::uint64_t disk_bytes = 0;
    // What the first releases did not write is 0, or empty.
    std::uint64_t id = 0;
    std::uint64_t bytes = 0;
    std::string sha256;  // 32 bytes
  };
  std::int64_t taken_ms = 0;
  bool frozen = false;  // the guest's agent held its file systems still
  pb::VmSpec spec;
  pb::Restored had;         // its machine and addresses
  std::vector<file> files;  // the VM's own disk first
};

[[nodiscard]] std::string manifest_of(const std::string& path);
/// Where the attached disk goes that belongs to the backup FILE.
[[nodiscard]] std::string path_beside(const std::string& file, const std::string& disk,
                                      std::uint64_t id);

[[nodiscard]] std::string text_of(const manifest& m);
/// `path`: FILE. Errors: not_found, invalid_argument.
[[nodiscard]] tl::expected<manifest, error> read_manifest(const std::string& path);
/// The same of the text of FILE.json, whoever has written it. Without a path it looks at no file.
[[nodiscard]] tl::expected<manifest, error> parse_manifest(std::string_view text,
                                                           const std::string& path);
/// Whether the files are those that it is about, by their sizes and first bytes. Errors: not_found,
/// invalid_argument, conflict.
[[nodiscard]] tl::expected<void, error> check_files(const manifest& m);

/// After `now` has taken the place of that one: attached disks that only the former had.
void remove_files_of(const manifest& former, const manifest& now);

/// Returns the error for a backup that cannot be used as requested.
[[nodiscard]] tl::unexpected<error> unusable_backup(std::string message, std::string_view hint = {},
                                                    errc code = errc::invalid_argument);

}  // namespace blixard::archive
