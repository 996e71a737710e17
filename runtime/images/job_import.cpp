// The node's side of `vm import`: turns the uploaded files into raw disks. Those become the
// VM (job_adoption.cpp), or a temporary image.
//
//   verify checksums ─► convert to raw ─► find the boot disk ─► build the firmware disk ─► hash
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <mutex>
#include <utility>

#include "messages/domain/firmware.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/formats/tpm_slots.hpp"
#include "runtime/images/foreign_disk.hpp"
#include "runtime/images/jobs.hpp"
#include "runtime/imports/allowed_files.hpp"
#include "runtime/imports/description.hpp"
#include "runtime/imports/disk_format.hpp"
#include "runtime/imports/efi_loader.hpp"
#include "runtime/imports/swtpm_state.hpp"
#include "runtime/vm/qemu/firmware.hpp"
#include "runtime/vm/qemu/uefi_variables.hpp"

namespace blixard::images {
namespace {

formats::readable read_raw(const std::string& path) {
  return imports::open_range({.path = path, .bytes = size_of(path)});
}

pb::Firmware firmware_needed_by(const std::string& path) {
  return vm::firmware_of(vm::head_of_disk(path, "raw"));
}

using progress_of_step = std::function<progress_fn(pb::Task::Step, std::uint64_t total)>;
/// Has the meaning of jobs::identify().
using identify_fn = std::function<checked(const std::string&, const progress_fn&, pb::ImageFile&)>;

class foreign_vm {
 public:
  /// `stem` is the path prefix for the files that this class creates.
  foreign_vm(const pb::ImageImport& wanted, std::vector<foreign_upload> uploads, std::string stem,
             progress_of_step progress)
      : wanted_(wanted),
        uploads_(std::move(uploads)),
        stem_(std::move(stem)),
        progress_(std::move(progress)) {}

  /// Verifies an upload against `hash`. An empty hash is not checked.
  checked verify_checksum(std::size_t place, const std::string& hash);
  checked make_disks();
  checked make_firmware_disk();
  checked add_files_to(pb::Image& image, const identify_fn& identify);

  /// The files created so far, including incomplete ones. The VM's own disk comes first.
  [[nodiscard]] const std::vector<std::string>& files() const noexcept { return files_; }
  [[nodiscard]] const std::vector<std::string>& notes() const noexcept { return notes_; }

 private:
  progress_fn progress_of(pb::Task::Step step, std::uint64_t total);
  checked convert(const pb::ForeignDisk& disk, const std::string& path);
  /// Converts a disk temporarily and returns what `extract` extracts from it.
  tl::expected<std::string, error> extract_from(const pb::ForeignDisk& disk,
                                                std::string (*extract)(const formats::readable&));
  [[nodiscard]] bool has_uefi() const;
  [[nodiscard]] bool is_bootable(const std::string& path) const;
  tl::expected<std::string, error> variables();

  const pb::ImageImport& wanted_;
  std::vector<foreign_upload> uploads_;
  const std::string stem_;
  const progress_of_step progress_;
  std::vector<std::string> files_;
  std::vector<std::string> notes_;
  std::chrono::steady_clock::time_point touched_ = std::chrono::steady_clock::now();
};

/// Also touches the files regularly. One disk may take hours, and temporary files expire after one
/// hour.
progress_fn foreign_vm::progress_of(pb::Task::Step step, std::uint64_t total) {
  return [this, report = progress_(step, total)](std::uint64_t done) {
    if (const auto now = std::chrono::steady_clock::now();
        now - touched_ > std::chrono::minutes{1}) {
      touched_ = now;
      for (const auto& file : uploads_) ::utimensat(AT_FDCWD, file.path.c_str(), nullptr, 0);
      for (const auto& path : files_) ::utimensat(AT_FDCWD, path.c_str(), nullptr, 0);
    }
    return report(done);
  };
}

checked foreign_vm::verify_checksum(std::size_t place, const std::string& hash) {
  const auto& file = uploads_[place];
  const auto size = size_of(file.path);
  if (size == 0)
    return tl::unexpected(make_error(errc::not_found, "no data was received from " + file.shown));
  if (hash.empty()) return {};
  const auto progress = progress_of(pb::Task::CHECKING, size);
  const auto found = hash.size() > sha256::bytes
                         ? hash_file(file.path, progress, digest_kind::sha512)
                         : hash_file(file.path, progress);
  if (!found) return tl::unexpected(found.error());
  if (*found == hash) return {};
  return tl::unexpected(
      make_error(errc::conflict, file.shown + " does not match the checksum in its manifest",
                 "the file is damaged or was modified: copy or download it again"));
}

checked foreign_vm::convert(const pb::ForeignDisk& disk, const std::string& path) {
  const auto progress =
      progress_of(pb::Task::COPYING, 0);  // the amount of data is not known in advance
  return make_raw(disk, uploads_, path, [&] { return progress(allocated_bytes_of(path)); })
      .map([&] {
        for (const auto& extent : disk.extents())  // the last disk that shares a file frees it
          for (const auto& layer : extent.layers()) --uploads_[layer.place()].uses;
      });
}

bool foreign_vm::has_uefi() const {
  const auto requested = wanted_.starts_by();
  return requested == pb::FIRMWARE_UNKNOWN ? firmware_needed_by(files_.front()) == pb::FIRMWARE_UEFI
                                           : requested != pb::FIRMWARE_BIOS;
}

bool foreign_vm::is_bootable(const std::string& path) const {
  const auto needs = firmware_needed_by(path);
  if (needs == pb::FIRMWARE_NONE) return false;
  if (wanted_.starts_by() == pb::FIRMWARE_UNKNOWN) return true;
  return needs != (has_uefi() ? pb::FIRMWARE_BIOS : pb::FIRMWARE_UEFI);
}

/// Converts all disks and puts the bootable one first, because a VM boots from its own disk.
/// Exports do not always identify the boot disk.
checked foreign_vm::make_disks() {
  for (const auto& disk : wanted_.foreign().disks()) {
    files_.push_back(stem_ + "-raw" + std::to_string(files_.size()));
    if (auto made = convert(disk, files_.back()); !made) return made;
  }
  const auto system =
      std::ranges::find_if(files_, [&](const auto& path) { return is_bootable(path); });
  if (system == files_.end()) {
    const auto needs = firmware_needed_by(files_.front());
    notes_.push_back(needs == pb::FIRMWARE_NONE ? "no disk has a bootable operating system"
                     : needs == pb::FIRMWARE_UEFI
                         ? "the operating system needs UEFI: run `vm set " + wanted_.vm() +
                               " --firmware uefi`"
                         : "the operating system needs a BIOS: run `vm set " + wanted_.vm() +
                               " --firmware bios`");
  } else if (system != files_.begin()) {
    notes_.push_back("the operating system is on disk " +
                     std::to_string(system - files_.begin() + 1) +
                     ", so that disk was swapped with the first");
    std::iter_swap(files_.begin(), system);
  }
  return {};
}

tl::expected<std::string, error> foreign_vm::extract_from(
    const pb::ForeignDisk& disk, std::string (*extract)(const formats::readable&)) {
  const auto path = stem_ + "-part";
  auto out = convert(disk, path).map([&] { return extract(read_raw(path)); });
  ::unlink(path.c_str());
  return out;
}

/// Returns the VM's original UEFI variables, or new ones. In both cases the boot loader gets an
/// entry, because OVMF's own disk entries refer to device paths of the original machine.
tl::expected<std::string, error> foreign_vm::variables() {
  vm::uefi_variables out;
  bool are_original = false;
  if (wanted_.foreign().has_variables()) {
    const auto flash = extract_from(
        wanted_.foreign().variables(),
        [](const formats::readable& disk) { return disk.read(0, vm::uefi_flash_bytes); });
    if (!flash) return flash;
    auto own = vm::uefi_variables::read(*flash);
    are_original = own.has_value();
    if (are_original) out = std::move(*own);
    if (!are_original) notes_.push_back("the VM gets new UEFI variables: " + own.error().message);
  }
  const auto loader = imports::find_loader(read_raw(files_.front()));
  const auto has_entry =
      loader && std::ranges::any_of(out.all(), [&](const vm::uefi_variable& v) {
        return v.name.starts_with(u"Boot") && v.value.find(loader->id) != std::string::npos;
      });
  if (loader && !loader->title.empty() && !has_entry) {
    out.add_boot_entry({loader->number, loader->first_block, loader->blocks, loader->id},
                       loader->path, loader->title);
    notes_.push_back("the VM boots " + loader->path);
  }
  if (!loader && !are_original && is_bootable(files_.front()))
    notes_.emplace_back(
        "no known boot loader was found on the EFI partition: choose one on the VM's screen");
  return out.bytes();
}

checked foreign_vm::make_firmware_disk() {
  std::string bytes;
  if (has_uefi()) {
    auto flash = variables();
    if (!flash) return tl::unexpected(flash.error());
    bytes = std::move(*flash);
  }
  if (wanted_.foreign().has_tpm()) {
    const auto state = extract_from(wanted_.foreign().tpm(), imports::swtpm_state_in);
    if (!state) return tl::unexpected(state.error());
    if (state->empty() || state->size() > formats::tpm_state_max_bytes)
      return tl::unexpected(make_error(errc::invalid_argument, "the VM's TPM state cannot be read",
                                       "use --no-tpm to import the VM without a TPM"));
    bytes.resize(formats::tpm_area_at);
    bytes += formats::tpm_area_of(*state);
  }
  if (bytes.empty()) return {};
  files_.push_back(stem_ + "-firmware");
  return write_file(files_.back(), bytes, false);
}

/// Hashes the files and adds them to `image`. They are always raw, whatever header the guest may
/// have written into them.
checked foreign_vm::add_files_to(pb::Image& image, const identify_fn& identify) {
  const auto& disks = wanted_.foreign().disks();
  for (const auto& path : files_) {
    const auto size = size_of(path);
    const int place = image.files_size();
    auto& file = *image.add_files();
    if (auto hashed = identify(path, progress_of(pb::Task::CHECKING, size), file); !hashed)
      return hashed;
    file.set_bytes(size);
    file.set_disk_bytes(size);
    file.set_format("raw");
    if (place != 0)
      file.set_disk(place < disks.size() ? disks[place].name() : std::string{firmware_disk_name});
  }
  image.set_firmware(firmware_needed_by(files_.front()));
  return {};
}

}  // namespace

tl::expected<std::vector<std::string>, error> jobs::convert_foreign(
    job& j, const std::vector<incoming_file>& uploads, pb::Image& image) const {
  const auto& wanted = j.wanted.image();
  const auto disks = static_cast<std::size_t>(wanted.foreign().disks_size());
  if (wanted.upload() == 0 || disks == 0 || disks > imports::disks_max ||
      uploads.size() > imports::files_max)
    return tl::unexpected(
        make_error(errc::invalid_argument, "the import has no disks, or too many"));
  std::vector<foreign_upload> files;
  files.reserve(uploads.size());
  for (const auto& one : uploads) files.push_back({one.path, one.shown, 0});
  auto all = wanted.foreign().disks();
  for (const auto& part : {wanted.foreign().variables(), wanted.foreign().tpm()}) *all.Add() = part;
  for (const auto& disk : all)
    for (const auto& extent : disk.extents())
      for (const auto& layer : extent.layers())
        if (layer.place() < files.size()) ++files[layer.place()].uses;
  foreign_vm made{
      wanted, std::move(files), uploads.front().path,
      [&](pb::Task::Step step, std::uint64_t total) { return progress_of(j, step, total); }};
  const auto identify_converted = [&](const auto& path, const auto& progress, auto& as) {
    return wanted.create().empty() ? identify(path, progress, as, true) : checked{};
  };
  checked done;
  for (std::size_t i = 0; done && i < uploads.size(); ++i)
    done = made.verify_checksum(i, uploads[i].hash);
  done = done.and_then([&] { return made.make_disks(); })
             .and_then([&] { return made.make_firmware_disk(); })
             .and_then([&] { return made.add_files_to(image, identify_converted); });
  if (!done) {
    for (const auto& path : made.files()) ::unlink(path.c_str());
    return tl::unexpected(done.error());
  }
  const std::scoped_lock lock{j.mutex};
  for (const auto& note : made.notes()) j.shown.add_notes(note);
  return made.files();
}

}  // namespace blixard::images
