#include "runtime/vm/qemu/image.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <filesystem>
#include <optional>
#include <string_view>

#include "messages/unique_fd.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/formats/identify.hpp"
#include "runtime/formats/partitions.hpp"
#include "runtime/formats/qcow2.hpp"

namespace blixard::vm {
namespace {

using formats::file_format;

constexpr std::size_t chain_max = 16;

/// How to unpack a file. In `command`, %F is the file. For a compressed file, `command` is only the
/// program and its flags, and requires the file name to end in `suffix`.
struct unpacker {
  file_format format;
  const char* command;
  std::string_view suffix = {};
};
constexpr auto unpackers = std::to_array<unpacker>({
    {file_format::gzip, "gzip -dk", ".gz"},
    {file_format::xz, "xz -dk", ".xz"},
    {file_format::zstd, "zstd -d", ".zst"},
    {file_format::bzip2, "bzip2 -dk", ".bz2"},
    {file_format::lz4, "lz4 -dm", ".lz4"},
    {file_format::lzop, "lzop -d", ".lzo"},
    {file_format::lzip, "lzip -dk", ".lz"},
    {file_format::lzma, "xz -dk", ".lzma"},
    {file_format::rar, "unrar x %F unpacks it"},
    {file_format::vma, "vma extract %F vm unpacks it, and `vm import vm` imports the VM"},
    {file_format::zip, "unzip %F unpacks it"},
    {file_format::seven_zip, "7z x %F unpacks it"},
    {file_format::tar, "tar -xf %F unpacks it; for an OVA, see `help vm import`"},
});
/// %N is the converted file.
constexpr const char* convert = "qemu-img convert -O qcow2 %F %N converts it to an image";

/// Quotes `text` as one shell word.
std::string shell_word(std::string_view text) {
  std::string out = "'";
  for (const char c : text) out += c == '\'' ? std::string{"'\\''"} : std::string{c};
  return out + "'";
}

/// Returns a name for the converted file that always differs from `path`.
std::string converted_name(const std::string& path) {
  const std::filesystem::path file{path};
  const auto stem = (file.parent_path() / file.stem()).string();
  return stem + (file.extension() == ".qcow2" ? "-converted.qcow2" : ".qcow2");
}

tl::unexpected<error> not_an_image(const std::string& path, const std::string& what,
                                   std::string remedy) {
  for (const auto& [mark, text] :
       {std::pair{"%F", shell_word(path)}, std::pair{"%N", shell_word(converted_name(path))}})
    if (const auto at = remedy.find(mark); at != std::string::npos) remedy.replace(at, 2, text);
  return tl::unexpected(
      make_error(errc::unsupported, "disk image " + path + " is " + what, std::move(remedy)));
}

std::string remedy_for(const std::string& path, file_format format) {
  if (format == file_format::sesparse)
    return "delete the VM's snapshots in the source hypervisor to merge them";
  const auto found = std::ranges::find(unpackers, format, &unpacker::format);
  if (found == unpackers.end()) return convert;
  std::string command{found->command};
  if (found->suffix.empty()) return command;
  if (path.ends_with(found->suffix)) return command + " %F unpacks it";
  const auto program = command.substr(0, command.find(' '));
  return program + " -dc %F >" + shell_word(path + ".img") + " unpacks it";
}

struct image_facts {
  formats::file_type type;
  bool has_boot_signature = false;
  std::optional<formats::qcow2_header> qcow2;
};

/// Fails if any read fails, because an unreadable header would look like a raw disk.
tl::expected<image_facts, error> inspect_image(const std::string& path) {
  const unique_fd fd{::open(path.c_str(), O_RDONLY | O_CLOEXEC)};
  const auto end = fd ? ::lseek(fd.get(), 0, SEEK_END) : -1;
  if (end < 0) return tl::unexpected(system_error("cannot open " + path));
  const auto size = static_cast<std::uint64_t>(end);
  std::optional<error> failure;
  const auto read = [&](std::uint64_t at, std::size_t bytes) {
    const auto got = read_text_at(fd.get(), std::min(at, size), bytes, "cannot read " + path);
    if (!got && !failure) failure = got.error();
    return got.value_or("");
  };
  const formats::readable file{size, read};
  image_facts out{formats::identify(file), formats::has_boot_signature(file)};
  if (out.type.format == file_format::qcow2) out.qcow2 = formats::parse_qcow2_header(file);
  if (failure) return tl::unexpected(*failure);
  return out;
}

/// Checks that QEMU can open a qcow2 image without a key, and supports its features.
tl::expected<std::string, error> qcow2_format(const std::string& path,
                                              const formats::qcow2_header& header) {
  if (header.is_encrypted)
    return not_an_image(path, "encrypted",
                        "qemu-img convert -O qcow2 --object secret,id=key,file=passphrase "
                        "--image-opts driver=qcow2,encrypt.key-secret=key,file.filename=%F %N "
                        "decrypts it, if the file ./passphrase holds the key without a newline");
  if (header.has_unknown_features)
    return not_an_image(path, "a qcow2 image with unknown features",
                        std::string{convert} + ", with the QEMU version that created it");
  return "qcow2";
}

/// Resolves a name as QEMU does, relative to the image's directory.
std::string resolve(const std::string& image, const std::string& name) {
  return (std::filesystem::path(image).parent_path() / name).lexically_normal().string();
}

tl::unexpected<error> file_not_allowed(const std::string& path, const std::string& image,
                                       const std::string& name, bool is_backing) {
  // QEMU looks for a backing file next to the image, but for a data file in its own directory.
  return tl::unexpected(make_error(
      errc::permission_denied,
      "disk image " + image + " makes QEMU open another file, its " +
          (is_backing ? "backing" : "data") + " file '" + name + "', which is not allowed",
      "qemu-img convert -O qcow2 " + shell_word(path) + " " + shell_word(path + ".whole") +
          " merges both into one file" +
          (name.starts_with('/') ? ""
           : is_backing          ? ", if the backing file is next to the image"
                                 : ", if you run it in the directory of the data file")));
}

}  // namespace

tl::expected<std::string, error> find_image_format(const std::string& path) {
  struct stat info {};
  if (::stat(path.c_str(), &info) != 0) return tl::unexpected(system_error("disk image " + path));
  if (info.st_size == 0)
    return not_an_image(path, "empty", "truncate -s 10G %F turns it into an empty disk of 10 GiB");
  const auto facts = inspect_image(path);
  if (!facts) return tl::unexpected(facts.error());
  if (facts->qcow2) return qcow2_format(path, *facts->qcow2);
  const auto format = facts->type.format;
  // Hybrid ISO images also have a boot sector, and are accepted.
  if (format == file_format::cd && !facts->has_boot_signature)
    return not_an_image(path, "a CD that does not boot as a disk",
                        "add it as an image, and attach it with --cdrom: see `help image add`");
  if (format == file_format::raw || format == file_format::cd) return "raw";
  return not_an_image(path, std::string{facts->type.description}, remedy_for(path, format));
}

tl::expected<void, error> check_named_files(const std::string& path,
                                            const std::vector<std::string>& allowed) {
  std::string image = path;
  const auto is_allowed = [&](const std::string& name) {
    return std::ranges::find(allowed, resolve(image, name)) != allowed.end();
  };
  for (std::size_t depth = 0; depth < chain_max; ++depth) {
    const auto facts = inspect_image(image);
    if (!facts) return tl::unexpected(facts.error());
    const auto& header = facts->qcow2;
    if (!header) return {};
    if (header->has_damaged_name)
      return tl::unexpected(
          make_error(errc::unsupported, "disk image " + image + " has a damaged header"));
    if (!header->backing.empty() && !is_allowed(header->backing))
      return file_not_allowed(path, image, header->backing, true);
    if (header->data_file && !is_allowed(*header->data_file))
      return file_not_allowed(path, image, *header->data_file, false);
    if (header->backing.empty()) return {};
    image = resolve(image, header->backing);
  }
  return tl::unexpected(
      make_error(errc::unsupported, "disk image " + path + " has too many backing files"));
}

image_files files_of_image(const std::string& path) {
  image_files out;
  std::string image = path;
  for (std::size_t depth = 0; depth < chain_max; ++depth) {
    const auto header = inspect_image(image).value_or(image_facts{}).qcow2;
    if (!header || header->has_damaged_name) break;
    if (!header->backing.empty()) out.readable.push_back(resolve(image, header->backing));
    if (header->data_file)
      (depth == 0 ? out.writable : out.readable).push_back(resolve(image, *header->data_file));
    if (header->backing.empty()) break;
    image = resolve(image, header->backing);
  }
  return out;
}

}  // namespace blixard::vm
