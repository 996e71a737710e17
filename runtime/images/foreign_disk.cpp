#include "runtime/images/foreign_disk.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cstdint>
#include <cstdio>
#include <nlohmann/json.hpp>
#include <optional>
#include <utility>

#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/process.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/images/program.hpp"
#include "runtime/imports/allowed_files.hpp"
#include "runtime/imports/disk_format.hpp"
#include "runtime/imports/text.hpp"

namespace blixard::images {
namespace {

/// A QEMU block node specification, which is passed as a "json:" file name.
using block_node = nlohmann::json;

block_node node_of(const std::string& driver, const std::string& path) {
  return {{"driver", driver}, {"file", {{"driver", "file"}, {"filename", path}}}};
}

std::string as_file_name(const block_node& node) {
  return "json:" + node.dump(-1, ' ', false, block_node::error_handler_t::replace);
}

tl::unexpected<error> invalid_disk(const std::string& why) {
  return tl::unexpected(
      make_error(errc::invalid_argument, "the files do not form a valid disk: " + why));
}

/// A range of a disk, and where an uploaded file has it.
struct mapped_range {
  std::uint64_t in_file;
  std::uint64_t on_disk;
  std::uint64_t bytes;
};

/// Returns the ranges with data, in the order of the file. Returns nothing if some are compressed,
/// or share their place in the file.
std::optional<std::vector<mapped_range>> ranges_of(const block_node& node,
                                                   const std::function<bool()>& should_continue) {
  const auto listed = blixard::run_program(
      {"qemu-img", "map", "--output=json", as_file_name(node)},
      {.limit = {}, .output_max_bytes = 64 * limits::MiB, .should_continue = should_continue});
  const auto all = nlohmann::json::parse(listed.ok() ? listed.output : "", nullptr, false);
  if (!all.is_array()) return std::nullopt;
  std::vector<mapped_range> out;
  for (const auto& one : all) {
    if (one.value("zero", false)) continue;
    if (!one.contains("offset")) return std::nullopt;
    const auto number = [&one](const char* key) { return one.value(key, std::uint64_t{0}); };
    out.push_back({number("offset"), number("start"), number("length")});
  }
  std::ranges::sort(out, {}, &mapped_range::in_file);
  const auto overlaps = [](const auto& a, const auto& b) {
    return a.in_file + a.bytes > b.in_file;
  };
  return std::ranges::adjacent_find(out, overlaps) == out.end() ? std::optional{out} : std::nullopt;
}

/// QEMU looks for the footer at the end of the descriptor's file instead of the extent's, so the
/// upload gets its true header in front.
checked copy_footer_to_front(const std::string& path) {
  const unique_fd file{::open(path.c_str(), O_RDWR | O_CLOEXEC)};
  if (!file) return tl::unexpected(system_error("cannot open " + path));
  std::string footer(formats::sector_bytes, '\0');
  const auto bytes = std::as_writable_bytes(std::span{footer});
  return read_at(file.get(), size_of(path) - 2 * footer.size(), bytes).and_then([&] {
    return write_at(file.get(), 0, footer, "the uploaded disk");
  });
}

class raw_converter {
 public:
  raw_converter(const std::vector<foreign_upload>& uploads, const std::string& target,
                const std::function<bool()>& should_continue)
      : uploads_(uploads), target_(target), should_continue_(should_continue) {}
  ~raw_converter() {
    for (const auto& path : descriptor_files_) ::unlink(path.c_str());
  }
  raw_converter(const raw_converter&) = delete;
  raw_converter& operator=(const raw_converter&) = delete;

  /// Writes one extent at offset `at` of the target, whose total size is `all`.
  checked write_extent(const pb::ForeignExtent& extent, std::uint64_t at, std::uint64_t all) {
    if (extent.layers().empty()) return {};
    block_node backing;  // the backing node; null if there is none
    for (int i = extent.layers_size(); i-- > 0;) {
      auto node = open(extent.layers(i), std::move(backing), i == 0 ? extent.bytes() : 0);
      if (!node) return tl::unexpected(node.error());
      backing = std::move(*node);
    }
    const auto& top = uploads_[extent.layers(0).place()];
    if (at == 0 && top.uses == 1 && extent.layers(0).format() == "raw") {
      const bool moved = std::rename(top.path.c_str(), target_.c_str()) == 0 &&
                         ::truncate(target_.c_str(), static_cast<off_t>(all)) == 0;
      return moved ? checked{} : tl::unexpected(system_error("cannot create " + target_));
    }
    if (extent.layers_size() == 1 && top.uses == 1 &&
        !check_free_space(directory(), allocated_bytes_of(top.path)))
      if (const auto ranges = ranges_of(backing, should_continue_))
        return move_ranges(top, *ranges, at);
    auto window = node_of("raw", target_);
    window["offset"] = at;
    window["size"] = extent.bytes();
    return run(top, {"qemu-img", "convert", "-n", "--target-is-zero", "-W", as_file_name(backing),
                     as_file_name(window)});
  }

 private:
  [[nodiscard]] std::string directory() const { return target_.substr(0, target_.rfind('/')); }

  /// Frees each part of the upload as soon as it is copied, so that the data needs its room once.
  checked move_ranges(const foreign_upload& file, const std::vector<mapped_range>& ranges,
                      std::uint64_t at) {
    const unique_fd from{::open(file.path.c_str(), O_RDWR | O_CLOEXEC)};
    const unique_fd to{::open(target_.c_str(), O_WRONLY | O_CLOEXEC)};
    if (!from || !to) return tl::unexpected(system_error("cannot convert " + file.shown));
    std::string data;
    for (const auto& range : ranges)
      for (std::uint64_t done = 0; done < range.bytes; done += data.size()) {
        data.resize(std::min(range.bytes - done, sparse_chunk_bytes));
        auto copied =
            read_at(from.get(), range.in_file + done, std::as_writable_bytes(std::span{data}))
                .and_then(
                    [&] { return write_into_hole(to.get(), at + range.on_disk + done, data); });
        if (!copied) return copied;
        // From an earlier boundary, because only whole blocks are freed. The ranges are in order.
        const auto begin = (range.in_file + done) / sparse_chunk_bytes * sparse_chunk_bytes;
        (void)::fallocate(from.get(), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
                          static_cast<off_t>(begin),
                          static_cast<off_t>(range.in_file + done + data.size() - begin));
        if (!check_free_space(directory(), 8 * sparse_chunk_bytes))
          ::fsync(from.get());  // ext4 frees at a commit
        if (!should_continue_())
          return tl::unexpected(make_error(errc::cancelled, "it was cancelled"));
      }
    return {};
  }

  /// Validates a layer and returns its block node. `bytes` is the expected disk size; 0 means any.
  tl::expected<block_node, error> open(const pb::ForeignFile& layer, block_node backing,
                                       std::uint64_t bytes) {
    if (layer.place() >= uploads_.size()) return invalid_disk("a file was not uploaded");
    const auto& file = uploads_[layer.place()];
    const auto& format = layer.format();
    auto header = imports::header_of(
        imports::open_range({.path = file.path, .bytes = size_of(file.path)}), format);
    if (!header) {
      header.error().message.insert(0, file.shown + " ");
      return tl::unexpected(header.error());
    }
    if (bytes != 0 && bytes != header->bytes)
      return invalid_disk(file.shown + " does not have the expected size");
    if (header->backing.empty() != backing.is_null())
      return invalid_disk(file.shown + " does not match the uploaded backing files");
    auto node = node_of(format == "vhd" ? "vpc" : format, file.path);
    if (format == "vhd") node["force_size_calc"] = "current_size";
    if (header->has_footer)
      if (auto copied = copy_footer_to_front(file.path); !copied)
        return tl::unexpected(copied.error());
    if (format == "vmdk") {
      const auto text = describe_vmdk(file.path, header->bytes);
      if (!text) return tl::unexpected(text.error());
      node = node_of(format, *text);
    }
    if (format == "qcow2" || format == "vmdk") node["backing"] = std::move(backing);
    return check(file, format, node).map([&] { return node; });
  }

  /// Writes a descriptor for the vmdk, so that QEMU never reads the embedded one. An extent of a
  /// split disk has no embedded descriptor anyway.
  tl::expected<std::string, error> describe_vmdk(const std::string& path, std::uint64_t bytes) {
    const auto text =
        "# Disk DescriptorFile\nversion=1\nCID=fffffffe\nparentCID=ffffffff\n"
        "createType=\"twoGbMaxExtentSparse\"\nRW " +
        std::to_string(bytes / formats::sector_bytes) + " SPARSE \"" +
        std::string{imports::base_name(path)} + "\"\n";
    descriptor_files_.push_back(path + "-text");
    return write_file(descriptor_files_.back(), text, false).map([&] {
      return descriptor_files_.back();
    });
  }

  /// Checks for truncation, because QEMU reads missing data as zeroes. A vhdx may contain a log of
  /// its last writes, which is replayed on our copy.
  checked check(const foreign_upload& file, const std::string& format, const block_node& node) {
    constexpr int leaked_clusters_exit_code = 3;
    if (format == "vhdx") return run(file, {"qemu-img", "check", "-r", "all", as_file_name(node)});
    if (format != "qcow2" && format != "vmdk") return {};
    return run(file, {"qemu-img", "check", as_file_name(node)}, leaked_clusters_exit_code);
  }

  checked run(const foreign_upload& file, const std::vector<std::string>& argv, int harmless = 0) {
    auto done = run_program(argv, should_continue_, harmless);
    if (done || done.error().code != errc::internal) return done;
    const auto& message = done.error().message;  // starts with our temporary paths
    const auto colon = message.rfind(": ");
    const auto why = colon == std::string::npos ? message : message.substr(colon + 2);
    return tl::unexpected(make_error(
        errc::invalid_argument, file.shown + " is incomplete or damaged: " + imports::as_utf8(why),
        "copy or export it again"));
  }

  const std::vector<foreign_upload>& uploads_;
  const std::string& target_;
  const std::function<bool()>& should_continue_;
  std::vector<std::string> descriptor_files_;
};

}  // namespace

checked make_raw(const pb::ForeignDisk& disk, const std::vector<foreign_upload>& uploads,
                 const std::string& target, const std::function<bool()>& should_continue) {
  if (disk.extents().empty() ||
      static_cast<std::size_t>(disk.extents_size()) > imports::files_max + 1)
    return invalid_disk("the disk has no extents, or too many");
  std::uint64_t all = 0;
  for (const auto& extent : disk.extents()) {
    if (extent.bytes() == 0 || extent.bytes() % formats::sector_bytes != 0 ||
        extent.bytes() > imports::disk_max_bytes - all ||
        static_cast<std::size_t>(extent.layers_size()) > imports::layers_max)
      return invalid_disk("an extent has an invalid size or too many layers");
    all += extent.bytes();
  }
  const auto directory = target.substr(0, target.rfind('/'));
  auto done =
      check_fits(directory, "a disk", all, 0).and_then([&] { return make_empty(target, all); });
  raw_converter maker{uploads, target, should_continue};
  std::uint64_t at = 0;
  for (const auto& extent : disk.extents()) {
    if (done) done = maker.write_extent(extent, at, all);
    if (done && !extent.layers().empty())
      if (const auto& top = uploads[extent.layers(0).place()]; top.uses == 1)
        ::unlink(top.path.c_str());
    at += extent.bytes();
  }
  return done;
}

}  // namespace blixard::images
