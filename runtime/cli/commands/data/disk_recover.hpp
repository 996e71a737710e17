// `disk recover`, and the part of `disk list` that shows disks which the cluster does not know.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/resource.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {

/// Groups the files in pb::Node.found by their VM.
class found_files {
 public:
  void add(const pb::Node& node);
  /// Call this for each disk of the cluster, after the nodes.
  void mark_as_known(const disk_row& disk);
  [[nodiscard]] std::vector<found_row> rows() const;

 private:
  struct file {
    pb::FoundDisk newest;
    std::vector<std::uint64_t> nodes;
    std::size_t nodes_up = 0;
    bool is_known = false;
    bool is_sought = false;
  };
  std::map<std::string, file> by_id_;
  std::multimap<std::string, std::string> by_system_disk_;  // the ids of the files of a VM
};

[[nodiscard]] std::string found_text(const std::vector<found_row>& rows, const node_names& names);
[[nodiscard]] json found_json(const std::vector<found_row>& rows);

/// Parses a disk id, with or without its dashes. Returns an empty string if `text` is not an id.
[[nodiscard]] std::string parse_disk_id(std::string_view text);
[[nodiscard]] command_spec disk_recover_command();

}  // namespace blixard::cli
