#include "runtime/network/host/sysctl_files.hpp"

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <map>
#include <vector>

namespace blixard::network {
namespace {

namespace fs = std::filesystem;

/// Returns true and sets `value` if the line assigns `setting`.
bool parse_assignment(std::string line, const std::string& setting, std::string& value) {
  std::erase_if(line, [](char c) { return c == ' ' || c == '\t' || c == '\r'; });
  if (line.starts_with('-')) line.erase(0, 1);  // "-" means that errors are ignored
  const auto equals = line.find('=');
  if (line.empty() || line[0] == '#' || line[0] == ';' || equals == std::string::npos) return false;
  auto key = line.substr(0, equals);
  std::ranges::replace(key, '/', '.');
  if (key != setting) return false;
  value = line.substr(equals + 1);
  return true;
}

/// Returns the files in load order. A file hides files with the same name in later directories.
std::vector<fs::path> sysctl_files_in(const fs::path& root) {
  std::map<std::string, fs::path> files;
  for (const char* directory :
       {"etc/sysctl.d", "run/sysctl.d", "usr/local/lib/sysctl.d", "usr/lib/sysctl.d"}) {
    std::error_code failed;
    for (const auto& file : fs::directory_iterator{root / directory, failed})
      if (file.path().extension() == ".conf")
        files.emplace(file.path().filename().string(), file.path());
  }
  std::vector<fs::path> out;
  out.reserve(files.size() + 2);
  for (const auto& [name, path] : files) out.push_back(path);
  for (const char* last : {"etc/sysctl.conf", "etc/ufw/sysctl.conf"}) out.push_back(root / last);
  return out;
}

}  // namespace

std::string file_that_sets(const std::string& setting, const std::string& value,
                           const std::string& root) {
  std::string which;
  for (const auto& path : sysctl_files_in(root)) {
    std::ifstream file{path};
    std::string now;
    for (std::string line; std::getline(file, line);)
      if (parse_assignment(line, setting, now))
        which = now == value ? path.string() : std::string{};
  }
  return which;
}

}  // namespace blixard::network
