// Writes a disk as an ordinary qcow2 file, in one go from its beginning to its end: clusters of
// data as they come, behind them the tables that say where they are, last the header. Zeroes take
// no space. (docs/interop/qcow2.txt of QEMU) A number of ours stands in an extension of the header,
// which others pass over: by its first bytes one file is told from another.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/backups/archive/atomic_file.hpp"

namespace blixard::archive {

class qcow2_file {
 public:
  static constexpr std::uint64_t cluster_bytes = 64 * 1024;
  using done = atomic_file::done;

  /// `id`: that number. `temporary`: as atomic_file's.
  explicit qcow2_file(std::string path, std::uint64_t id = 0, std::string temporary = {})
      : file_(std::move(path), 0640, std::move(temporary)), id_(id) {}

  /// Errors of this and what follows: atomic_file's.
  [[nodiscard]] done begin() { return file_.begin(); }
  /// What the disk has at `offset`, in whole clusters but for its end.
  /// @pre Offsets are multiples of cluster_bytes, and each cluster comes once.
  [[nodiscard]] done put(std::uint64_t offset, std::string_view data);
  /// `disk_bytes`: of the disk. Then it is whole, and can be placed.
  [[nodiscard]] done end(std::uint64_t disk_bytes);
  [[nodiscard]] atomic_file& file() noexcept { return file_; }
  /// After end(): of the file.
  [[nodiscard]] std::uint64_t bytes() const noexcept { return next_ * cluster_bytes; }

 private:
  [[nodiscard]] done write(std::uint64_t cluster, std::string_view bytes);
  [[nodiscard]] done write_table(const std::vector<std::uint64_t>& entries, std::uint64_t& cluster);
  [[nodiscard]] done write_counts(std::uint64_t& table, std::uint64_t& table_clusters);

  atomic_file file_;
  const std::uint64_t id_;
  std::uint64_t next_ = 1;  // cluster of the file; the header has the first
  std::map<std::uint64_t, std::vector<std::uint64_t>> tables_;  // L2, by place in L1
};

/// Such a file for who cannot go back in it: its header and all tables, then the data. So it must
/// be known beforehand where the disk has any.
class qcow2_layout {
 public:
  /// Beyond it the smallest holes between runs count as data, too.
  static constexpr std::size_t runs_max = 65'536;
  /// Clusters of the disk.
  struct run {
    std::uint64_t begin = 0;
    std::uint64_t end = 0;
  };

  qcow2_layout(std::uint64_t disk_bytes, std::uint64_t id) : disk_bytes_(disk_bytes), id_(id) {}

  /// These bytes of the disk are no hole. @pre Ascending, and before close().
  void add_data(std::uint64_t begin, std::uint64_t end);
  void close();

  // After close().
  [[nodiscard]] std::uint64_t bytes() const noexcept { return all_ * qcow2_file::cluster_bytes; }
  /// The file begins with these, a cluster at a time; empty: that was all.
  [[nodiscard]] std::string next_of_head();
  /// It goes on with these, whole and one after the other.
  [[nodiscard]] const std::vector<run>& runs() const noexcept { return runs_; }

 private:
  void join(run next);

  std::uint64_t disk_bytes_;
  std::uint64_t id_;
  std::vector<run> runs_;
  std::uint64_t gap_max_ = 0;          // clusters between two runs that make them one
  std::vector<std::uint64_t> tables_;  // L2, by their places in L1
  // Clusters of the file; L1 begins at 1.
  std::uint64_t counts_at_ = 0;
  std::uint64_t blocks_at_ = 0;
  std::uint64_t tables_at_ = 0;
  std::uint64_t data_at_ = 0;
  std::uint64_t all_ = 0;
  // How far the head is.
  std::uint64_t next_ = 0;
  std::uint64_t placed_ = 0;  // the next cluster of data that a table gives out
  std::size_t run_ = 0;
};

/// What the first bytes of such a file say, of ours or not.
struct qcow2_head {
  static constexpr std::size_t bytes = 4096;
  std::uint64_t disk_bytes = 0;
  std::uint64_t id = 0;  // 0: it has none
};
/// Nothing: it is another file.
[[nodiscard]] std::optional<qcow2_head> qcow2_head_of(std::string_view first_bytes);

}  // namespace blixard::archive
