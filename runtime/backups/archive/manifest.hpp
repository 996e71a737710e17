// The manifest FILE.json, which describes the VM of a backup. `backup create` writes it next to the
// VM's disks, and `backup restore` reads it. The format is INTERNAL to these two commands.
//
//   web.qcow2                         the VM's own disk; this is FILE, named by the user
//   web.data.1f3a9c02e5b7d846.qcow2   the attached disk `data`
//   web.qcow2.json                    the VM's settings, and each file's id, size and sha256
//
// The id is random, so two backups never share a file name other than FILE. The id is also stored
// in the qcow2 header, so a file from a different backup is detected from its first bytes.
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
    std::string disk;  // name of an attached disk; empty for the VM's own
    std::string path;
    std::uint64_t disk_bytes = 0;
    // The first releases did not write these fields, so they may be 0 or empty.
    std::uint64_t id = 0;
    std::uint64_t bytes = 0;
    std::string sha256;  // 32 bytes
  };
  std::int64_t taken_ms = 0;
  bool frozen = false;   // the guest agent froze the file systems
  bool stopped = false;  // no guest was running; earlier releases did not record this
  pb::Provenance provenance;
  /// The cluster that took the backup, which only a file records. A restore sets it to 0 if that is
  /// the restoring cluster, and takes it from the catalog for a backup on a target.
  std::uint64_t cluster = 0;
  pb::VmSpec spec;
  // For a backup on a target. With layers, each file is a directory (layers/layer.hpp).
  bool has_layers = false;
  bool was_running = true;
  std::int64_t restored_ms = 0;            // as in pb::Vm
  bool is_disk = false;                    // an unattached disk (messages/domain/disk_as_vm.hpp)
  std::vector<pb::Network> networks;       // those of the VM and of its services
  std::vector<pb::Rule> rules;             // those of its tenant, on these networks
  std::vector<pb::Service> services;       // those that select the VM
  pb::Restored had;                        // the VM's UUID and addresses, and its disks by name
  std::vector<file> files;                 // the VM's own disk first
  std::vector<std::string> omitted_disks;  // as in pb::StoredBackup
};

/// Records the VM's settings and identity, including the changes that wait for its next start.
void record_vm(pb::Vm vm, manifest& to);

[[nodiscard]] std::string manifest_of(const std::string& path);
/// Returns the path for an attached disk of the backup FILE.
[[nodiscard]] std::string path_beside(const std::string& file, const std::string& disk,
                                      std::uint64_t id);

[[nodiscard]] std::string text_of(const manifest& m);
/// Reads the manifest of the backup FILE at `path`. Errors: not_found, invalid_argument.
[[nodiscard]] tl::expected<manifest, error> read_manifest(const std::string& path);
/// Parses the text of a manifest, which may be untrusted. Does not access any file if `path` is
/// empty.
[[nodiscard]] tl::expected<manifest, error> parse_manifest(std::string_view text,
                                                           const std::string& path);
/// Checks by size and header that the files belong to the manifest. Errors: not_found,
/// invalid_argument, conflict.
[[nodiscard]] tl::expected<void, error> check_files(const manifest& m);

/// Removes the attached disks of `former` that its replacement `now` does not use.
void remove_files_of(const manifest& former, const manifest& now);

/// Returns the error for a backup that cannot be used as requested.
[[nodiscard]] tl::unexpected<error> unusable_backup(std::string message, std::string_view hint = {},
                                                    errc code = errc::invalid_argument);

}  // namespace blixard::archive
