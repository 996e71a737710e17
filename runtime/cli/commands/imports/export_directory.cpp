#include "runtime/cli/commands/imports/export_directory.hpp"

#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstddef>
#include <filesystem>
#include <utility>

#include "messages/domain/firmware.hpp"
#include "messages/domain/identity.hpp"
#include "messages/domain/vm_pending.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/cli/commands/imports/libvirt_domain.hpp"
#include "runtime/formats/seed.hpp"
#include "runtime/formats/tpm_slots.hpp"

namespace blixard::cli {

export_directory::export_directory(const std::string& directory, std::string vm)
    : name_(std::move(vm)), firmware_(firmware_disk_bytes, '\0') {
  std::error_code failed;
  directory_ =
      std::filesystem::weakly_canonical(std::filesystem::absolute(directory, failed), failed)
          .string();
  if (failed) directory_ = directory;  // open() reports the cause
}

export_directory::~export_directory() {
  files_.clear();
  if (is_new_) ::rmdir(directory_.c_str());
}

std::string export_directory::path_of(std::string_view suffix) const {
  return (std::filesystem::path{directory_} / name_).string().append(suffix);
}

build::checked export_directory::open() {
  // libvirt gives the files to QEMU's user, who must be able to reach them.
  constexpr mode_t mode = 0711;
  std::error_code ignored;  // mkdir() then says what is wrong
  std::filesystem::create_directories(std::filesystem::path{directory_}.parent_path(), ignored);
  is_new_ = ::mkdir(directory_.c_str(), mode) == 0;
  // The umask applies to mkdir, but not to chmod.
  if (is_new_ ? ::chmod(directory_.c_str(), mode) != 0 : errno != EEXIST) {
    const int why = errno;
    return build::refuse(system_error("cannot create the directory " + directory_, why).message);
  }
  for (const char* suffix : {".xml", ".qcow2", ".qcow2.json", ".seed.iso", ".nvram", ".tpm"})
    if (struct stat info{}; ::lstat(path_of(suffix).c_str(), &info) == 0)
      return build::refuse(path_of(suffix) + " already exists", "export to another directory",
                           errc::conflict);
  return {};
}

void export_directory::add_firmware(std::uint64_t offset, std::string_view data) {
  if (offset < firmware_.size()) data.copy(&firmware_[offset], firmware_.size() - offset);
}

build::checked export_directory::write_private(std::string_view suffix, std::string_view content) {
  auto& file = files_.emplace_back(path_of(suffix));
  return file.begin().and_then([&] { return file.write(0, content); }).and_then([&] {
    return file.end();
  });
}

/// The variables are followed by a note of the mode for which a node has prepared them
/// (runtime/vm/qemu/firmware_disk.cpp).
build::checked export_directory::write_variables(const pb::Vm& vm) {
  constexpr std::size_t flash_bytes = 540'672;
  const std::string_view disk = firmware_;
  if (!is_uefi(vm.spec()) || disk.find_first_not_of('\0') >= flash_bytes) return {};
  const bool is_secure = vm.spec().firmware() == pb::FIRMWARE_SECURE;
  if (disk.substr(flash_bytes).starts_with("blixard-uefi 0 1") != is_secure)
    lost_.emplace_back("the change of the Secure Boot keys, which waits for the VM's next start");
  return write_private(".nvram", disk.substr(0, flash_bytes));
}

build::checked export_directory::write_tpm(const pb::Vm& vm) {
  if (!vm.spec().tpm() || vm.spec().new_tpm()) return {};
  const auto stored = formats::read_tpm(
      std::string_view{firmware_}.substr(formats::tpm_area_at, formats::tpm_area_bytes));
  if (stored.status == formats::stored_tpm::kind::damaged)
    lost_.emplace_back("the TPM's state, which is damaged");
  if (stored.state.empty()) return {};
  // Before version 10.10, a domain cannot name this file. A copy that stayed here would go stale.
  const auto target =
      "/var/lib/libvirt/swtpm/" + guest_uuid(vm.spec(), uuid_text(vm.uuid())) + "/tpm2";
  script_ += "mkdir -p " + target + "\n";
  script_ += "mv " + quote_word(path_of(".tpm")) + " " + target + "/tpm2-00.permall\n";
  return write_private(".tpm", stored.state);
}

build::checked export_directory::write(pb::Vm vm, const archive::manifest& backup) {
  apply_pending_settings(vm);
  lost_ = lost_in_libvirt(vm);
  auto done = open();  // a file may have appeared during the download
  if (done) done = write_variables(vm);
  if (done) done = write_tpm(vm);
  if (done && vm.spec().has_first_boot())
    done = write_private(".seed.iso",
                         formats::make_seed(vm, uuid_text(vm.uuid()), formats::seed_links::taps));
  if (!done) return done;
  script_ += "virsh define " + quote_word(path_of(".xml")) + "\n";
  return write_private(
      ".xml", libvirt_domain_of(vm, {backup.files, path_of(".seed.iso"), path_of(".nvram")}));
}

build::checked export_directory::rename_into_place() {
  for (auto& file : files_)
    if (auto placed = file.place(); !placed) return placed;
  return {};
}

}  // namespace blixard::cli
