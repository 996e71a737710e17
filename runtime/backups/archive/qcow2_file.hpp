// Writes a disk as a standard qcow2 file in a single pass: first the data clusters as they arrive,
// then the tables that map them, and finally the header. Zero clusters take no space. See
// docs/interop/qcow2.txt in QEMU.
//
// A header extension, which other programs ignore, holds an id that identifies the file from its
// first bytes.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/base/files/atomic_file.hpp"

namespace blixard::archive {

class qcow2_file {
 public:
  static constexpr std::uint64_t cluster_bytes = 64 * 1024;
  using done = atomic_file::done;

  /// `id` goes into the header extension. `temporary` is as for atomic_file.
  explicit qcow2_file(std::string path, std::uint64_t id = 0, std::string temporary = {})
      : file_(std::move(path), std::move(temporary)), id_(id) {}

  /// This and the following methods return the errors of atomic_file.
  [[nodiscard]] done begin() { return file_.begin(); }
  /// Writes disk data at `offset`. `data` consists of whole clusters, except at the end of the
  /// disk.
  /// @pre Offsets are multiples of cluster_bytes, and each cluster is written only once.
  [[nodiscard]] done put(std::uint64_t offset, std::string_view data);
  /// Completes the file for a disk of `disk_bytes`. The file can then be renamed into place.
  [[nodiscard]] done end(std::uint64_t disk_bytes);
  [[nodiscard]] atomic_file& file() noexcept { return file_; }
  /// Returns the file size. Valid after end().
  [[nodiscard]] std::uint64_t bytes() const noexcept { return next_ * cluster_bytes; }

 private:
  [[nodiscard]] done write(std::uint64_t cluster, std::string_view bytes);
  [[nodiscard]] done write_table(const std::vector<std::uint64_t>& entries, std::uint64_t& cluster);
  [[nodiscard]] done write_refcounts(std::uint64_t& table, std::uint64_t& table_clusters);

  atomic_file file_;
  const std::uint64_t id_;
  std::uint64_t next_ = 1;  // next free cluster; cluster 0 is the header
  std::map<std::uint64_t, std::vector<std::uint64_t>> tables_;  // L2 tables by L1 index
};

/// The layout of the same format for an output that cannot seek: the header and all tables come
/// first, then the data. The disk's allocated ranges must therefore be known in advance.
class qcow2_layout {
 public:
  /// Above this number of runs, the smallest holes between them are treated as data.
  static constexpr std::size_t runs_max = 65'536;
  /// A range of disk clusters.
  struct run {
    std::uint64_t begin = 0;
    std::uint64_t end = 0;
  };

  qcow2_layout(std::uint64_t disk_bytes, std::uint64_t id) : disk_bytes_(disk_bytes), id_(id) {}

  /// Marks a byte range of the disk as data. @pre Ranges are ascending, and close() has not been
  /// called.
  void add_data(std::uint64_t begin, std::uint64_t end);
  void close();

  // The methods below are valid after close().
  [[nodiscard]] std::uint64_t bytes() const noexcept {
    return total_clusters_ * qcow2_file::cluster_bytes;
  }
  /// Returns the next cluster of the header and tables, or an empty string after the last one.
  [[nodiscard]] std::string next_metadata_cluster();
  /// Returns the runs whose clusters follow the tables, complete and in this order.
  [[nodiscard]] const std::vector<run>& runs() const noexcept { return runs_; }

 private:
  void append_run(run next);

  std::uint64_t disk_bytes_;
  std::uint64_t id_;
  std::vector<run> runs_;
  std::uint64_t gap_max_ = 0;          // runs at most this many clusters apart are merged
  std::vector<std::uint64_t> tables_;  // the L1 indexes that have an L2 table
  // Cluster numbers in the file. The L1 table starts at cluster 1.
  std::uint64_t refcount_table_at_ = 0;
  std::uint64_t blocks_at_ = 0;
  std::uint64_t tables_at_ = 0;
  std::uint64_t data_at_ = 0;
  std::uint64_t total_clusters_ = 0;
  // The position of next_metadata_cluster().
  std::uint64_t next_ = 0;
  std::uint64_t next_data_cluster_ = 0;  // the next data cluster to assign in an L2 table
  std::size_t run_ = 0;
};

/// Information from the header of any qcow2 file.
struct qcow2_head {
  static constexpr std::size_t bytes = 4096;
  std::uint64_t disk_bytes = 0;
  std::uint64_t id = 0;  // 0 if the file has no id extension
};
/// Returns nullopt if the bytes are not a qcow2 header.
[[nodiscard]] std::optional<qcow2_head> qcow2_head_of(std::string_view first_bytes);

}  // namespace blixard::archive
