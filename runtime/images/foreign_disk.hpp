// Makes a raw disk of the files that a client has uploaded of another hypervisor's.
//
// `qemu-img` opens whatever a header names, with the rights of the node. So each header is read
// here first (runtime/imports/disk_format.hpp), and `qemu-img` is told everything: each file's
// format, which file is below it or that none is, and of a vmdk a description that is written here.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "messages/schema/imports.pb.h"
#include "runtime/images/files.hpp"

namespace blixard::images {

struct foreign_upload {
  std::string path;
  std::string shown;  // what the client knows it as
};

/// `uploads`: by pb::ForeignFile.place; one that is raw may become `target`. Errors:
/// invalid_argument, unsupported, disk_full; as of run_program.
[[nodiscard]] checked make_raw(const pb::ForeignDisk& disk,
                               const std::vector<foreign_upload>& uploads,
                               const std::string& target, const std::function<bool()>& goes_on);

}  // namespace blixard::images
