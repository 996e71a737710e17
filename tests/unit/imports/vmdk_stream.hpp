// Writes a stream-optimised vmdk from VMware's "Virtual Disk Format 5.0", in the layout of vSphere
// and VirtualBox. `qemu-img` reads it, but never writes it.
//
//   header without a directory, descriptor, grains, table, directory, true header, end marker
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace blixard::imports {

inline std::string little_endian(std::uint64_t value, int bytes) {
  std::string out;
  for (; bytes > 0; --bytes, value >>= 8U) out += static_cast<char>(value);
  return out;
}

/// Returns a zlib stream of stored blocks (RFC 1950 and 1951).
inline std::string zlib_stream_of(std::string_view data) {
  constexpr std::size_t block_bytes = 32'768;
  std::string out = "\x78\x01";
  for (std::size_t at = 0; at < data.size(); at += block_bytes) {
    const auto block = data.substr(at, block_bytes);
    out += static_cast<char>(at + block.size() == data.size());
    out += little_endian(block.size(), 2) + little_endian(~block.size(), 2) + std::string{block};
  }
  std::uint32_t a = 1;
  std::uint32_t b = 0;
  for (const unsigned char byte : data) {
    a = (a + byte) % 65'521;
    b = (b + a) % 65'521;
  }
  const auto adler = little_endian(b << 16U | a, 4);
  return out.append(adler.rbegin(), adler.rend());
}

/// Precondition: `data` has whole grains of 64 KiB, and at most 512.
inline std::string vmdk_stream_of(std::string_view data) {
  constexpr std::size_t sector = 512;
  constexpr std::size_t grain = 128 * sector;
  const auto u32 = [](std::uint64_t value) { return little_endian(value, 4); };
  const auto u64 = [](std::uint64_t value) { return little_endian(value, 8); };
  std::string out;
  const auto append = [&out](const std::string& part) {
    const auto first_sector = out.size() / sector;
    out += part + std::string((sector - part.size() % sector) % sector, '\0');
    return first_sector;
  };
  const auto append_marked = [&](std::uint64_t type, const std::string& part) {
    append(u64((part.size() + sector - 1) / sector) + u32(0) + u32(type));
    return append(part);
  };
  const auto header = [&](std::uint64_t directory) {
    return "KDMV" + u32(3) + u32(0x30001) + u64(data.size() / sector) + u64(128) + u64(1) + u64(1) +
           u32(512) + u64(0) + u64(directory) + u64(128) + '\0' + "\n \r\n" + little_endian(1, 2);
  };
  append(header(UINT64_MAX));
  append(
      "# Disk DescriptorFile\nversion=1\nCID=1\nparentCID=ffffffff\n"
      "createType=\"streamOptimized\"\nRDONLY " +
      std::to_string(data.size() / sector) + " SPARSE \"generated-stream.vmdk\"\n");
  out.resize(grain);
  std::string table;
  for (std::size_t at = 0; at < data.size(); at += grain) {
    const bool is_hole = data.substr(at, grain).find_first_not_of('\0') == std::string_view::npos;
    const auto packed = zlib_stream_of(data.substr(at, grain));
    table += u32(is_hole ? 0 : append(u64(at / sector) + u32(packed.size()) + packed));
  }
  table.resize(4 * sector);
  append_marked(3, header(append_marked(2, u32(append_marked(1, table)))));
  append_marked(0, "");
  return out;
}

}  // namespace blixard::imports
