// A plugin for ntfs-3g in the temporary VM (scripts/guest-browse). It never runs on a host.
//
// Without a plugin, ntfs-3g shows a file or directory with a reparse point as a dead link. OneDrive
// marks all of its files in that way, although those that are kept on the disk are ordinary ones.
// This plugin reads them. It refuses to open the others, whose data would read as zeroes: files
// that are only in the cloud, deduplicated, or compressed by CompactOS.
//
// The VM's ntfs-3g is not known at build time, so its types are opaque here. Only the record of an
// attribute is looked into, whose layout is that of NTFS.
#include <sys/stat.h>
#include <sys/types.h>

#include <cerrno>
#include <cstddef>
#include <cstdint>

struct ntfs_inode;
struct attribute_record {
  std::uint32_t type, length;
  std::uint8_t is_non_resident, name_length;
  std::uint16_t name_offset, flags, instance;
  std::uint64_t unused[6];
  std::int64_t stored_bytes;  // only if it is sparse
};
struct attribute_search {
  void* file_record;
  const attribute_record* found;
};

extern "C" {
extern std::uint16_t AT_UNNAMED[];
int ntfs_get_ntfs_attrib(ntfs_inode*, void* value, std::size_t size);
attribute_search* ntfs_attr_get_search_ctx(ntfs_inode*, void* file_record);
void ntfs_attr_put_search_ctx(attribute_search*);
int ntfs_attr_lookup(std::uint32_t type, const std::uint16_t* name, std::uint32_t name_length,
                     int ignores_case, std::int64_t first_cluster, const void* value,
                     std::uint32_t value_length, attribute_search*);
std::int64_t ntfs_get_attribute_value_length(const attribute_record*);
int ntfs_attr_data_read(ntfs_inode*, std::uint16_t* name, int name_length, char* to,
                        std::size_t size, off_t offset);
int ntfs_readdir(ntfs_inode*, std::int64_t* position, void* context, void* fill);
}

namespace {

using reparse_tag = const std::uint32_t*;  // the first field of a reparse point

struct file_facts {
  bool is_directory = false;
  bool is_on_disk = false;
  std::int64_t bytes = -1;  // negative if the file cannot be read
};

file_facts facts_of(ntfs_inode* file) {
  constexpr std::uint32_t directory = 0x10, offline = 0x1000, recalled_on_access = 0x400000;
  constexpr std::uint32_t data_attribute = 0x80;
  constexpr std::uint16_t sparse = 0x8000;
  std::uint32_t attributes = 0;
  if (ntfs_get_ntfs_attrib(file, &attributes, sizeof attributes) < 0) return {};
  if ((attributes & directory) != 0) return {.is_directory = true, .bytes = 0};
  auto* search = ntfs_attr_get_search_ctx(file, nullptr);
  if (search == nullptr) return {};
  file_facts out;
  if (ntfs_attr_lookup(data_attribute, AT_UNNAMED, 0, 0, 0, nullptr, 0, search) == 0) {
    const auto& data = *search->found;
    out.bytes = ntfs_get_attribute_value_length(&data);
    const bool has_holes =
        data.is_non_resident != 0 && (data.flags & sparse) != 0 && data.stored_bytes < out.bytes;
    out.is_on_disk = !has_holes && (attributes & (offline | recalled_on_access)) == 0;
  }
  ntfs_attr_put_search_ctx(search);
  return out;
}

int describe(ntfs_inode* file, reparse_tag /*tag*/, struct stat* to) {
  const auto facts = facts_of(file);
  to->st_mode = (facts.is_directory ? S_IFDIR : S_IFREG) | 0777;
  to->st_size = facts.bytes < 0 ? 1 : facts.bytes;  // tar does not open an empty file
  to->st_blocks = (to->st_size + 511) / 512;
  if (facts.is_directory) to->st_nlink = 1;
  return 0;
}

int open_file(ntfs_inode* file, reparse_tag tag, void* /*handle*/) {
  constexpr std::uint32_t cloud = 0x9000001a, cloud_variants = 0xf000;
  if ((*tag & ~cloud_variants) != cloud) return -EOPNOTSUPP;
  const auto facts = facts_of(file);
  return facts.bytes < 0 ? -EIO : facts.is_on_disk ? 0 : -EREMOTE;
}

int read_file(ntfs_inode* file, reparse_tag /*tag*/, char* to, std::size_t size, off_t offset,
              void* /*handle*/) {
  return ntfs_attr_data_read(file, AT_UNNAMED, 0, to, size, offset);
}

int read_directory(ntfs_inode* directory, reparse_tag /*tag*/, std::int64_t* position,
                   void* context, void* fill, void* /*handle*/) {
  return ntfs_readdir(directory, position, context, fill) == 0 ? 0 : -EIO;
}

int succeed(ntfs_inode* /*file*/, reparse_tag /*tag*/, void* /*handle*/) { return 0; }

/// plugin_operations of <ntfs-3g/plugin.h>. What is null is not supported.
constexpr struct {
  decltype(&describe) getattr = describe;
  decltype(&open_file) open = open_file;
  decltype(&succeed) release = succeed;
  decltype(&read_file) read = read_file;
  void *write = nullptr, *readlink = nullptr, *truncate = nullptr;
  decltype(&succeed) opendir = succeed;
  decltype(&read_directory) readdir = read_directory;
  void *create = nullptr, *link = nullptr, *unlink = nullptr;
} operations{};

}  // namespace

extern "C" const void* init(std::uint32_t /*tag*/) { return &operations; }
