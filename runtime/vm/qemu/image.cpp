#include "runtime/vm/qemu/image.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <filesystem>
#include <string_view>

#include "messages/unique_fd.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"

namespace blixard::vm {
namespace {

using namespace std::string_view_literals;

constexpr std::size_t head_bytes = 40 * 1024;  // the ISO 9660 signature is at 32 KiB
constexpr std::size_t chain_max = 16;
constexpr std::size_t name_max_bytes = 1023;  // qcow2's limit for a backing file name

/// An unsupported format: its magic bytes, and how to convert it. In `remedy`, %F is the file and
/// %N the converted file. For a compressed file, `remedy` is the decompression command, which
/// requires the file name to end in `suffix`.
struct signature {
  std::size_t at;
  std::string_view bytes;
  const char* what;
  const char* remedy;
  std::string_view suffix = {};
};
constexpr const char* convert = "qemu-img convert -O qcow2 %F %N converts it to an image";
constexpr std::array signatures{
    signature{0, "KDMV"sv, "a VMware disk (vmdk)", convert},
    signature{0, "COWD"sv, "a VMware disk (vmdk)", convert},
    signature{0, "# Disk DescriptorFile"sv, "the description of a VMware disk (vmdk)", convert},
    signature{0x40, "\x7f\x10\xda\xbe"sv, "a VirtualBox disk (vdi)", convert},
    signature{0, "vhdxfile"sv, "a Hyper-V disk (vhdx)", convert},
    signature{0, "conectix"sv, "a Virtual PC disk (vhd)", convert},
    signature{0, "QED\0"sv, "a QED disk", convert},
    signature{0, "WithoutFreeSpace"sv, "a Parallels disk", convert},
    signature{0, "WithouFreSpacExt"sv, "a Parallels disk", convert},
    signature{0, "\x1f\x8b"sv, "compressed with gzip", "gzip -dk", ".gz"},
    signature{0,
              "\xfd"
              "7zXZ\0"sv,
              "compressed with xz", "xz -dk", ".xz"},
    signature{0, "\x28\xb5\x2f\xfd"sv, "compressed with zstd", "zstd -d", ".zst"},
    signature{0, "BZh"sv, "compressed with bzip2", "bzip2 -dk", ".bz2"},
    signature{0, "\x04\x22\x4d\x18"sv, "compressed with lz4", "lz4 -dm", ".lz4"},
    signature{0, "\x50\x2a\x4d\x18"sv, "compressed with zstd", "zstd -d", ".zst"},  // by pzstd
    signature{0, "\x89LZO\0"sv, "compressed with lzop", "lzop -d", ".lzo"},
    signature{0, "LZIP\x01"sv, "compressed with lzip", "lzip -dk", ".lz"},
    signature{0, "\x5d\0\0\x80\0\xff"sv, "compressed with lzma", "xz -dk", ".lzma"},
    signature{0, "Rar!\x1a\x07"sv, "a RAR archive", "unrar x %F unpacks it"},
    signature{0, "VMA\0"sv, "a Proxmox backup",
              "vma extract %F vm unpacks it, and `vm import vm` imports the VM"},
    signature{0, "PK\x03\x04"sv, "a zip archive", "unzip %F unpacks it"},
    signature{0, "7z\xbc\xaf\x27\x1c"sv, "a 7-Zip archive", "7z x %F unpacks it"},
    signature{257, "ustar"sv, "a tar archive (an OVA is one)",
              "tar -xf %F unpacks it; for an OVA, see `help vm import`"},
};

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

tl::unexpected<error> compressed_image_error(const std::string& path, const signature& s) {
  const std::string program{s.remedy};
  if (path.ends_with(s.suffix)) return not_an_image(path, s.what, program + " %F unpacks it");
  const auto name = program.substr(0, program.find(' '));
  return not_an_image(path, s.what, name + " -dc %F >" + shell_word(path + ".img") + " unpacks it");
}

std::uint64_t header_number(std::string_view bytes, std::size_t at, std::size_t size) {
  std::uint64_t value = 0;
  for (std::size_t i = 0; i < size && at + i < bytes.size(); ++i)
    value = value << 8U | static_cast<unsigned char>(bytes[at + i]);
  return value;
}

bool has_bytes_at(std::string_view head, std::size_t at, std::string_view bytes) {
  return head.size() >= at + bytes.size() && head.substr(at, bytes.size()) == bytes;
}

bool is_qcow2(std::string_view head) {
  return has_bytes_at(head, 0, "QFI\xfb") && header_number(head, 4, 4) >= 2;
}

/// Checks that QEMU can open a qcow2 image without a key, and supports its features.
tl::expected<std::string, error> qcow2_format(const std::string& path, std::string_view head) {
  constexpr std::uint64_t known_features = 0x1f;
  if (header_number(head, 32, 4) != 0)
    return not_an_image(path, "encrypted",
                        "qemu-img convert -O qcow2 --object secret,id=key,file=passphrase "
                        "--image-opts driver=qcow2,encrypt.key-secret=key,file.filename=%F %N "
                        "decrypts it, if the file ./passphrase holds the key without a newline");
  const auto version = header_number(head, 4, 4);
  if (version > 3 || (version == 3 && (header_number(head, 72, 8) & ~known_features) != 0))
    return not_an_image(path, "a qcow2 image with unknown features",
                        std::string{convert} + ", with the QEMU version that created it");
  return "qcow2";
}

/// Returns the last 512 bytes. A fixed-size Virtual PC disk is raw except for this footer.
tl::expected<std::string, error> tail_of(const std::string& path, off_t size) {
  const unique_fd fd{::open(path.c_str(), O_RDONLY | O_CLOEXEC)};
  return read_text_at(fd.get(), static_cast<std::uint64_t>(std::max<off_t>(0, size - 512)), 512,
                      "cannot read " + path);
}

/// Returns the files that a qcow2 header refers to: the backing file and the external data file.
tl::expected<std::vector<std::string>, error> named_files(const std::string& path,
                                                          std::string_view head) {
  std::vector<std::string> names;
  const auto name_at = header_number(head, 8, 8);
  const auto name_bytes = header_number(head, 16, 4);
  if (name_at != 0 && name_bytes != 0) {
    if (name_at + name_bytes > head.size() || name_bytes > name_max_bytes)
      return tl::unexpected(
          make_error(errc::unsupported, "disk image " + path + " has a damaged header"));
    names.emplace_back(head.substr(name_at, name_bytes));
  }
  constexpr std::uint64_t external_data_bit = 4;
  constexpr std::uint64_t data_name = 0x44415441;  // "DATA"
  if (header_number(head, 4, 4) < 3 || (header_number(head, 72, 8) & external_data_bit) == 0)
    return names;
  std::string data;  // stays empty if the header leaves the name to QEMU's command line
  for (std::size_t at = header_number(head, 100, 4); at + 8 <= head.size();) {
    const auto kind = header_number(head, at, 4);
    const auto size = header_number(head, at + 4, 4);
    if (kind == 0 || size > head.size() - at - 8) break;
    if (kind == data_name) data = head.substr(at + 8, size);
    at += 8 + (size + 7) / 8 * 8;
  }
  names.push_back(data);
  return names;
}

/// Resolves a name as QEMU does, relative to the image's directory.
std::string resolve(const std::string& image, const std::string& name) {
  return (std::filesystem::path(image).parent_path() / name).lexically_normal().string();
}

}  // namespace

tl::expected<std::string, error> find_image_format(const std::string& path) {
  struct stat info {};
  if (::stat(path.c_str(), &info) != 0) return tl::unexpected(system_error("disk image " + path));
  if (info.st_size == 0)
    return not_an_image(path, "empty", "truncate -s 10G %F turns it into an empty disk of 10 GiB");
  const auto head = read_file(path, head_bytes);
  if (!head) return tl::unexpected(head.error());
  if (is_qcow2(*head)) return qcow2_format(path, *head);
  if (has_bytes_at(*head, 0, "QFI\xfb"))
    return not_an_image(path, "an old QEMU disk (qcow)", convert);
  for (const auto& s : signatures)
    if (has_bytes_at(*head, s.at, s.bytes))
      return s.suffix.empty() ? not_an_image(path, s.what, s.remedy)
                              : compressed_image_error(path, s);
  const auto tail = tail_of(path, info.st_size);
  if (!tail) return tail;
  if (has_bytes_at(*tail, 0, "conectix"))
    return not_an_image(path, "a Virtual PC disk (vhd)", convert);
  if (has_bytes_at(*tail, 0, "koly")) return not_an_image(path, "a macOS disk (dmg)", convert);
  // Hybrid ISO images also have a boot sector, and are accepted.
  if (has_bytes_at(*head, 32769, "CD001") && !has_bytes_at(*head, 510, "\x55\xaa"))
    return not_an_image(path, "a CD that does not boot as a disk",
                        "add it as an image, and attach it with --cdrom: see `help image add`");
  return "raw";
}

tl::expected<void, error> check_named_files(const std::string& path,
                                            const std::vector<std::string>& allowed) {
  std::string image = path;
  for (std::size_t depth = 0; depth < chain_max; ++depth) {
    const auto head = read_file(image, head_bytes);
    if (!head) return tl::unexpected(head.error());
    if (!is_qcow2(*head)) return {};
    const auto names = named_files(image, *head);
    if (!names) return tl::unexpected(names.error());
    if (names->empty()) return {};
    for (const auto& name : *names) {
      if (std::ranges::find(allowed, resolve(image, name)) != allowed.end()) continue;
      const bool is_backing = &name == &names->front() && header_number(*head, 8, 8) != 0;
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
    image = resolve(image, names->front());
  }
  return tl::unexpected(
      make_error(errc::unsupported, "disk image " + path + " has too many backing files"));
}

image_files files_of_image(const std::string& path) {
  image_files out;
  std::string image = path;
  for (std::size_t depth = 0; depth < chain_max; ++depth) {
    const auto head = read_file(image, head_bytes).value_or("");
    if (!is_qcow2(head)) break;
    const auto names = named_files(image, head).value_or(std::vector<std::string>{});
    const bool has_backing = !names.empty() && header_number(head, 8, 8) != 0;
    for (const auto& name : names) {
      const bool is_data = !has_backing || &name != &names.front();
      (is_data && depth == 0 ? out.writable : out.readable).push_back(resolve(image, name));
    }
    if (!has_backing) break;
    image = resolve(image, names.front());
  }
  return out;
}

}  // namespace blixard::vm
