#include "runtime/imports/source.hpp"

#include <algorithm>
#include <filesystem>
#include <functional>
#include <map>
#include <set>
#include <string_view>
#include <utility>

#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/sha256.hpp"
#include "runtime/base/text/utf8.hpp"
#include "runtime/imports/disk_format.hpp"
#include "runtime/imports/swtpm_state.hpp"
#include "runtime/imports/tar.hpp"
#include "runtime/imports/text.hpp"

namespace blixard::imports {
namespace {

namespace fs = std::filesystem;

constexpr std::uint64_t variables_bytes = 540'672;  // the variable store of a 4 MiB OVMF
constexpr std::uint64_t small_disk_max_bytes = 64 << 20U;
constexpr std::size_t directory_entries_max = 10'000;
constexpr std::size_t remote_descriptors_max = 16;  // a node parses these, and others wait

error with_file_name(const file_range& file, error e) {
  e.message = file.name + " " + e.message;
  return e;
}

tl::unexpected<error> invalid_source(std::string why, std::string hint = {}) {
  return tl::unexpected(make_error(errc::invalid_argument, std::move(why), std::move(hint)));
}

std::string suffix_of(std::string_view name) {
  return lower(fs::path{base_name(name)}.extension().string());
}
std::string stem_of(std::string_view name) { return fs::path{base_name(name)}.stem().string(); }
std::string directory_of(std::string_view path) {
  return std::string{path.substr(0, path.size() - fs::path{path}.filename().string().size())};
}

const std::string& full_name_of(const file_range& file) {
  return file.remote != nullptr ? file.name : file.path;
}

bool path_exists(const std::string& path) {
  std::error_code ignored;
  return fs::exists(path, ignored);
}

/// Finds the files of a description, including their backing files.
class source_builder {
 public:
  source_builder(description vm, allowed_files files) : files_(std::move(files)) {
    out_.vm = std::move(vm);
  }

  /// Reads the checksums from an OVF manifest, whose lines look like "SHA256(disk.vmdk)= 1f3a...".
  void read_manifest(const std::string& name) {
    const auto file = find({name});
    if (!file) return;
    const auto text = decoded(open_range(*file).read(0, descriptor_max_bytes));
    if (!text) return out_.vm.stop(file->name + " " + text.error().message, text.error().hint);
    bool has_others = false;
    for (const auto line : split(*text, '\n')) {
      const auto open = line.find('(');
      const auto close = line.rfind(')');
      if (open == line.npos || close == line.npos || close < open) continue;
      auto hash = hex_decode(trimmed(line.substr(line.rfind('=') + 1)));
      if (hash.size() == sha256::bytes || hash.size() == sha512::bytes)
        hashes_[as_utf8(base_name(line.substr(open + 1, close - open - 1)))] = std::move(hash);
      else
        has_others = true;
    }
    if (has_others)
      out_.vm.report_dropped("checksums", file->name, "only SHA256 and SHA512 are verified");
  }

  /// `given` lists the disk files if the user passed disks instead of a descriptor.
  source build(const std::vector<file_range>& given = {}) {
    auto& vm = out_.vm;
    for (std::size_t i = 0; i < vm.disks.size(); ++i) {
      auto disk =
          given.empty() ? disk_of(vm.disks[i]) : open_disk_file(given[i], vm.disks[i].file.format);
      if (!disk) vm.stop(disk.error().message, disk.error().hint);
      out_.disks.push_back(std::move(disk).value_or(source_disk{}));
    }
    if (vm.firmware_type >= firmware::uefi) add_variables();
    if (vm.has_tpm) add_tpm_state();
    if (const auto file = find({vm.seed_manifest}); file && !vm.seed_manifest.empty())
      out_.seed_manifest = open_range(*file).read(0, descriptor_max_bytes);
    if (seen_.size() > files_max) vm.stop("the VM has more than 512 files", "export it as an OVA");
    report_unused_members();
    return std::move(out_);
  }

  /// Records that the import reads the file, and warns if a hypervisor still has it open.
  void use(const file_range& file) {
    used_members_.insert(file.offset);
    if (file.remote != nullptr) return;
    // VMware's lock is a directory next to the file, or a file on ESXi.
    if (!is_in_use(file.path) && !path_exists(file.path + ".lck")) return;
    if (!std::exchange(is_running_, true))
      out_.vm.warn(file.name + " is in use: the VM is running, or has crashed",
                   "shut the VM down: a disk that changes during the copy becomes inconsistent");
  }

 private:
  using disk_or_error = tl::expected<source_disk, error>;

  tl::expected<file_range, error> find(const std::vector<std::string>& names) {
    auto out = files_.find(names);
    if (out) used_members_.insert(out->offset);
    return out;
  }

  void report_unused_members() {
    std::set<std::string> reported;
    for (const auto& row : out_.vm.remarks)
      if (row.what == "file") reported.insert(unescaped(row.was, '%'));
    for (const auto& file : files_.members())
      if (!used_members_.contains(file.offset) && !reported.contains(file.name))
        out_.vm.report_dropped("file", file.name,
                               suffix_of(file.name) == ".cert" ? "signatures are not verified"
                                                               : "it is not a disk of this VM");
  }

  disk_or_error disk_of(const described_disk& wanted) {
    auto out = wanted.file.names.empty() ? source_disk{} : disk_of(wanted.file);
    if (!out) return out;
    if (const auto bytes = formats::whole_sectors(wanted.bytes); bytes > out->bytes())
      out->extents.push_back({{}, bytes - out->bytes()});
    if (out->bytes() == 0 || out->bytes() > disk_max_bytes)
      return invalid_source("the disk " + wanted.slot + " has an invalid size");
    return out;
  }

  /// Returns false for an archive or an upload.
  [[nodiscard]] bool searches_directories() const { return files_.members().empty(); }

  disk_or_error disk_of(const described_file& wanted) {
    auto file = find(wanted.names);
    if (!file && file.error().code == errc::not_found && !wanted.hint.empty())
      file.error().hint =
          wanted.hint +
          (searches_directories() ? "; --files names another directory to search" : "");
    if (!file) return tl::unexpected(file.error());
    if (file->bytes < wanted.bytes)
      return invalid_source(file->name + " has " + std::to_string(file->bytes) +
                                " bytes, but should have " + std::to_string(wanted.bytes),
                            "copy or download it again");
    if (wanted.format != by_suffix) return open_disk_file(*file, wanted.format);
    const auto suffix = suffix_of(full_name_of(*file));
    return open_disk_file(*file, is_one_of(suffix, ".qcow2 .vmdk") ? suffix.substr(1) : "raw");
  }

  /// `format` is as in described_file.
  disk_or_error open_disk_file(const file_range& file, std::string format) {
    const auto data = open_range(file);
    if ((format.empty() || format == "vmdk") && is_vmdk_text(data)) return split_disk(file, data);
    if (format.empty()) {
      format = format_of(data);
      // This could be a raw disk whose guest wrote a qcow2 header that names another VM's disk.
      if (const auto header = header_of(data, format);
          header && !header->backing.empty() && suffix_of(file.name) != ".qcow2")
        return invalid_source(
            file.name + " starts with a qcow2 header that names a backing file",
            "rename it to end in .qcow2 if it is a qcow2 image, or in .raw otherwise");
      if (auto ok = format == "raw" ? may_be_raw(data) : tl::expected<void, error>{}; !ok)
        return tl::unexpected(with_file_name(file, ok.error()));
    }
    return layers_from(file, format).map([&](extent one) {
      return source_disk{file.name, {std::move(one)}};
    });
  }

  /// Finds a file that `file` refers to. A relative name is resolved against the directory of
  /// `file`.
  [[nodiscard]] tl::expected<file_range, error> find_referenced_file(const file_range& file,
                                                                     const std::string& name) {
    auto near = find({name.starts_with('/') ? name : directory_of(file.path) + name});
    return near || near.error().code == errc::conflict ? near : find({name});
  }

  disk_or_error split_disk(const file_range& text, const formats::readable& data) {
    const auto lines = extents_of(data);
    if (!lines) return tl::unexpected(with_file_name(text, lines.error()));
    use(text);
    source_disk out{.name = text.name};
    for (const auto& line : *lines) {
      auto one = line.file.empty() ? extent{{}, line.bytes} : extent_of(line, text);
      if (!one) return tl::unexpected(one.error());
      out.extents.push_back(std::move(*one));
    }
    return out;
  }

  tl::expected<extent, error> extent_of(const vmdk_extent& line, const file_range& text) {
    auto file = find_referenced_file(text, line.file);
    if (!file) return tl::unexpected(file.error());
    const auto incomplete = [&] {
      return invalid_source(file->name + " is incomplete", "copy it again");
    };
    if (!line.is_sparse) {
      if (line.offset > file->bytes || line.bytes > file->bytes - line.offset) return incomplete();
      if (line.bytes != file->bytes) hashes_.erase(std::string{base_name(file->name)});
      file->offset += line.offset;
      file->bytes = line.bytes;
    }
    auto out = layers_from(*file, line.is_sparse ? "vmdk" : "raw");
    if (out && out->bytes != line.bytes) return incomplete();
    return out;
  }

  tl::expected<extent, error> layers_from(file_range file, std::string format) {
    extent out;
    while (out.layers.size() < layers_max) {
      const auto header = header_of(open_range(file), format);
      if (!header) return tl::unexpected(with_file_name(file, header.error()));
      if (!seen_.emplace(file.path, file.offset).second && out.layers.empty())
        return tl::unexpected(make_error(
            errc::conflict, file.name + " is used for two disks",
            searches_directories()
                ? "if two files have that name, pass both of their directories with --files"
                : ""));
      if (out.layers.empty()) out.bytes = header->bytes;
      use(file);
      if (header->snapshots != 0)
        out_.vm.report_dropped("snapshots", std::to_string(header->snapshots) + " in " + file.name,
                               "only the current state of the disk is imported");
      out.layers.push_back(layer_of(file, format, *header));
      if (header->backing.empty()) return out;
      auto base = find_referenced_file(file, header->backing);
      if (!base)
        base.error().message = file.name + " is based on another file: " + base.error().message;
      if (!base) return tl::unexpected(base.error());
      // Detecting the format would trust a header that a guest may have written.
      if (header->backing_format.empty() && format_of(open_range(*base)) != "raw")
        return invalid_source(
            file.name + " does not specify the format of its backing file " + base->name,
            "merge the two files with `qemu-img convert`");
      format = header->backing_format.empty() ? "raw" : header->backing_format;
      file = std::move(*base);
    }
    return invalid_source(out.layers.front().file.name +
                          " is based on too many files, or on itself");
  }

  [[nodiscard]] layer layer_of(file_range file, const std::string& format,
                               const disk_header& header) const {
    if (header.is_plain && header.bytes < file.bytes) {
      file.bytes = header.bytes;
      return {std::move(file), "raw", {}};
    }
    const auto hash = hashes_.find(std::string{base_name(file.name)});
    return {std::move(file), format, hash == hashes_.end() ? "" : hash->second, header.has_footer};
  }

  void add_variables() {
    std::string why = "not exported";
    if (!out_.vm.variables.names.empty()) {
      auto disk = disk_of(out_.vm.variables);
      if (disk && disk->bytes() >= variables_bytes && disk->bytes() <= small_disk_max_bytes) {
        out_.variables = std::move(*disk);
        return;
      }
      if (!disk && disk.error().code == errc::conflict)  // a disk may have got the wrong file
        return out_.vm.stop(disk.error().message, disk.error().hint);
      why = disk ? "from another OVMF build" : disk.error().message;
    }
    out_.vm.translate("UEFI variables", why, "new variables, with an entry for the boot loader");
  }

  void add_tpm_state() {
    auto why = make_error(errc::not_found, "the source cannot export its state",
                          "suspend BitLocker before the export, or have the recovery keys at hand");
    if (!out_.vm.tpm_state.names.empty()) {
      auto disk = disk_of(out_.vm.tpm_state);
      const auto* first = disk ? &disk->extents.front() : nullptr;
      const bool is_raw =
          first != nullptr && !first->layers.empty() && first->layers.front().format == "raw";
      if (disk && disk->bytes() <= small_disk_max_bytes &&
          (!is_raw || !swtpm_state_in(open_range(first->layers.front().file)).empty())) {
        out_.tpm = std::move(*disk);
        return;
      }
      if (disk) why.message = disk->name + " does not contain a readable TPM state";
      if (!disk) why = disk.error();
    }
    if (why.code == errc::conflict) return out_.vm.stop(why.message, why.hint);
    out_.vm.warn("the keys in the VM's TPM will be lost: " + why.message, why.hint);
  }

  const allowed_files files_;
  source out_;
  std::map<std::string, std::string> hashes_;  // by file name
  std::set<std::pair<std::string, std::uint64_t>> seen_;
  std::set<std::uint64_t> used_members_;  // by offset
  bool is_running_ = false;
};

tl::expected<source, error> open_descriptor(const file_range& descriptor, allowed_files files,
                                            std::string_view selected) {
  auto vm = describe(open_range(descriptor).read(0, descriptor_max_bytes + 1), selected);
  if (!vm) return tl::unexpected(with_file_name(descriptor, vm.error()));
  if (vm->name.empty()) vm->name = stem_of(descriptor.name);
  const bool is_ovf = vm->kind == "ovf";
  source_builder all{std::move(*vm), std::move(files)};
  if (is_ovf) all.read_manifest(stem_of(descriptor.name) + ".mf");
  all.use(descriptor);
  return all.build();
}

/// Opens the only one of `descriptors`, or the one that describes `vm`.
tl::expected<source, error> select_vm(
    const std::string& where, const std::vector<file_range>& descriptors, std::string_view vm,
    const std::function<tl::expected<source, error>(const file_range&)>& open) {
  if (descriptors.size() == 1) return open(descriptors.front());
  if (descriptors.size() > remote_descriptors_max && descriptors.front().remote != nullptr)
    return invalid_source(where + " contains too many VMs", "upload the files of one VM");
  std::string all;
  std::vector<source> selected;
  for (const auto& file : descriptors) {
    auto one = open(file);
    all += (all.empty() ? "" : ", ") + std::string{base_name(file.name)};
    const auto& name = one ? one->vm.name : one.error().message;
    if (name != stem_of(file.name)) all += " (" + name + ")";
    if (one && name == vm) selected.push_back(std::move(*one));
  }
  if (selected.size() == 1) return std::move(selected.front());
  return invalid_source(
      where + " contains several VMs: " + all,
      selected.empty() ? "select one with --vm NAME" : "specify the file of one VM");
}

tl::expected<source, error> open_ova(const file_range& archive, std::string_view vm) {
  const auto members = members_of(open_range(archive));
  if (!members) return tl::unexpected(with_file_name(archive, members.error()));
  std::vector<file_range> files;
  std::vector<file_range> descriptors;
  std::map<std::uint64_t, std::string> directories;  // by offset
  for (const auto& member : *members) {
    const file_range file{as_utf8(base_name(member.name), file_name_max_bytes), archive.path,
                          archive.offset + member.offset, member.bytes, archive.remote};
    if (file.name.starts_with("._")) continue;  // macOS adds these to archives
    if (!is_utf8(base_name(member.name)))
      return invalid_source(archive.name + " contains '" + file.name + "', whose name is not UTF-8",
                            "unpack it, rename the file, and import the directory");
    files.push_back(file);
    directories[file.offset] = directory_of(member.name);
    if (suffix_of(file.name) == ".ovf") descriptors.push_back(file);
  }
  if (descriptors.empty())
    return invalid_source(archive.name + " is an archive without an .ovf",
                          "unpack it, and import the directory");
  return select_vm(archive.name, descriptors, vm, [&](const file_range& descriptor) {
    // The VMs in two directories may have disks of the same name.
    auto nearest_first = files;
    std::stable_partition(nearest_first.begin(), nearest_first.end(), [&](const file_range& file) {
      return directories[file.offset] == directories[descriptor.offset];
    });
    return open_descriptor(descriptor, allowed_files{std::move(nearest_first)}, vm);
  });
}

source source_from_disks(const std::vector<file_range>& files, const std::string& name,
                         allowed_files others) {
  description vm{.kind = "disk", .name = as_utf8(name)};
  for (const auto& file : files) {
    const auto last = lower(full_name_of(file));
    const bool is_raw = last.ends_with(".raw") || last.ends_with("-flat.vmdk");
    vm.disks.push_back({.file = {.format = is_raw ? "raw" : last.ends_with(".vhd") ? "vhd" : ""}});
  }
  return source_builder{std::move(vm), std::move(others)}.build(files);
}

/// Returns the regular, non-hidden files in the directory, sorted by name.
std::vector<std::string> files_in(const fs::path& directory) {
  std::vector<std::string> out;
  std::error_code failed;
  for (fs::directory_iterator at{directory, failed}, end;
       !failed && at != end && out.size() < directory_entries_max; at.increment(failed)) {
    std::error_code ignored;
    if (fs::is_regular_file(at->symlink_status(ignored)) &&
        !at->path().filename().string().starts_with('.'))
      out.push_back(at->path().string());
  }
  std::ranges::sort(out, natural_less);
  return out;
}

bool starts_as_descriptor(const file_range& file) {
  return file.bytes <= descriptor_max_bytes &&
         is_descriptor(open_range(file).read(0, descriptor_max_bytes));
}

/// Returns the suffix that VMware appends to a disk's name, such as "flat", "s001" or "000002".
/// Returns an empty string if there is none.
std::string vmdk_part_of(std::string_view path) {
  const auto stem = lower(stem_of(path));
  const auto dash = stem.rfind('-');
  if (suffix_of(path) != ".vmdk" || dash == std::string::npos) return {};
  const auto part = stem.substr(dash + 1);
  const auto letters = without_number(part);
  const bool is_part = (part.size() == 4 && is_one_of(letters, "s f")) ||
                       (part.size() == 6 && letters.empty()) ||
                       is_one_of(part, "flat ctk delta sesparse");
  return is_part ? part : std::string{};
}

/// Checks for snapshots of a disk that was passed without a descriptor. A base disk does not refer
/// to its snapshots, so importing it alone would silently lose the newer data.
void check_for_snapshots(source& found, const std::string& disk,
                         const std::vector<std::string>& neighbours) {
  const auto part = vmdk_part_of(disk);
  const auto stem = stem_of(disk);
  const auto base_stem = part.empty() ? stem : stem.substr(0, stem.size() - part.size() - 1);
  if (part.size() == 4 && part != "flat")
    found.vm.stop(disk + " is only a part of a disk", "import " + base_stem + ".vmdk");
  for (const auto& other : neighbours) {
    const bool of_hyper_v =
        is_one_of(suffix_of(other), ".avhdx .avhd") && stem_of(other).starts_with(stem + "_");
    const auto number = suffix_of(disk) == ".vmdk" ? vmdk_part_of(other) : "";
    if (of_hyper_v || (number.size() == 6 && stem_of(other) == base_stem + "-" + number))
      return found.vm.stop("the newest data is in the snapshot " + std::string{base_name(other)},
                           "delete the VM's snapshots in the source hypervisor to merge them");
  }
}

bool may_describe(std::string_view name) {
  return is_one_of(suffix_of(name), ".ovf .vmx .conf .xml");
}

bool may_be_source(std::string_view name) {
  return may_describe(name) ||
         (is_one_of(suffix_of(name), ".ova .vhdx .vhd .vdi .qcow2 .vmdk .raw .img") &&
          vmdk_part_of(name).empty());
}

/// A directory or an upload.
struct file_set {
  std::string title;
  std::string vm_name;  // for disks without a descriptor
  std::vector<std::string> names;
  allowed_files allowed;
  std::vector<file_range> sources = {};  // the files for which may_be_source() is true
};

tl::expected<source, error> open_file(const file_range& file, const file_set& around,
                                      std::string_view vm) {
  const auto& name = full_name_of(file);
  // Never probe a disk's content, because a guest could make it look like a descriptor or archive.
  if (!is_one_of(suffix_of(name), ".raw .img .vmdk .qcow2 .vhd .vhdx .vdi")) {
    if (is_tar(open_range(file))) return open_ova(file, vm);
    if (may_describe(name) || starts_as_descriptor(file))
      return open_descriptor(file, around.allowed, vm);
  }
  auto out = source_from_disks({file}, stem_of(name), around.allowed);
  check_for_snapshots(out, name, around.names);
  return out;
}

tl::expected<source, error> open_file_set(const file_set& all, std::string_view vm) {
  std::vector<file_range> descriptors;
  std::vector<file_range> disks;
  for (const auto& file : all.sources) {
    const bool describes = may_describe(full_name_of(file));
    if (suffix_of(full_name_of(file)) == ".ova" || (describes && starts_as_descriptor(file)))
      descriptors.push_back(file);
    else if (!describes)
      disks.push_back(file);
  }
  if (!descriptors.empty())
    return select_vm(all.title, descriptors, vm,
                     [&](const file_range& file) { return open_file(file, all, vm); });
  if (disks.empty() || disks.size() > disks_max)
    return invalid_source(all.title + " contains no VM descriptor, and " +
                              (disks.empty() ? "no disk" : "too many disks for one VM"),
                          "specify the file to import");
  auto out = source_from_disks(
      disks, all.vm_name.empty() ? stem_of(disks.front().name) : all.vm_name, all.allowed);
  for (const auto& disk : disks) check_for_snapshots(out, full_name_of(disk), all.names);
  return out;
}

/// Opens a directory. Hyper-V's descriptor is binary, so only the disks of its exports are read.
tl::expected<source, error> open_directory(const std::string& directory,
                                           const std::vector<std::string>& directories,
                                           std::string_view vm) {
  const auto exported = fs::path{directory} / "Virtual Hard Disks";
  const auto place = (path_exists(exported.string()) ? exported : fs::path{directory}) / "";
  std::error_code ignored;
  file_set all{as_utf8(directory),
               fs::canonical(directory, ignored).filename().string(),
               files_in(place),
               {place.string(), directories}};
  for (const auto& path : all.names) {
    if (!may_be_source(path)) continue;
    const auto file = whole_file(path);
    if (!file) return tl::unexpected(file.error());
    all.sources.push_back(*file);
  }
  return open_file_set(all, vm);
}

}  // namespace

std::uint64_t source_disk::bytes() const noexcept {
  std::uint64_t out = 0;
  for (const auto& one : extents) out += one.bytes;
  return out;
}

tl::expected<source, error> open_source(const std::string& path,
                                        const std::vector<std::string>& directories,
                                        std::string_view vm) {
  std::error_code ignored;
  for (const auto& directory : directories) {
    if (!fs::is_directory(directory, ignored))
      return invalid_source("--files: " + as_utf8(directory) + " is not a directory");
    if (fs::equivalent(directory, "/", ignored))
      return invalid_source(
          "--files: / is not allowed, because a descriptor could then name any file on this "
          "machine",
          "specify the directories that contain the disks");
  }
  if (fs::is_directory(path, ignored)) return open_directory(path, directories, vm);
  const auto file = whole_file(path);
  if (!file) return tl::unexpected(file.error());
  const auto place = directory_of(path);
  return open_file(
      *file, {.names = files_in(place.empty() ? "." : place), .allowed = {place, directories}}, vm);
}

tl::expected<source, error> open_remote_source(const std::vector<file_range>& files,
                                               std::string_view vm) {
  file_set all{.title = "the upload", .allowed = allowed_files{files}};
  if (files.size() == 1) return open_file(files.front(), all, vm);
  for (const auto& file : files) {
    all.names.push_back(file.name);
    if (may_be_source(file.name)) all.sources.push_back(file);
  }
  std::ranges::sort(all.sources, natural_less, &file_range::name);
  return open_file_set(all, vm);
}

}  // namespace blixard::imports
