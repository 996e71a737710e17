#include "runtime/disks/files/stamp.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <nlohmann/json.hpp>

#include "messages/unique_fd.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/consensus/storage/file_identity.hpp"

namespace blixard::disks {
namespace {

using nlohmann::json;
using condition = replication::stamp::condition;

constexpr std::size_t text_max_bytes = 512;
constexpr const char* name = "stamp";
constexpr unsigned condition_bits = 8;

/// A file that is missing, or that the drive has lost, is not an error.
bool is_lost(const error& why) {
  return why.code == errc::not_found || why.system_code == ENOTDIR ||
         is_data_error(why.system_code);
}

tl::expected<storage::file_identity, error> identity_in(const std::string& directory) {
  const auto path = directory + "/data";
  const unique_fd data{::open(path.c_str(), O_RDONLY | O_CLOEXEC)};
  if (data) return storage::identity_of(data.get());
  const int code = errno;
  if (auto why = system_error("cannot open " + path, code); !is_lost(why))
    return tl::unexpected(std::move(why));
  return storage::file_identity{};
}

tl::expected<json, error> stamp_json_in(const std::string& directory) {
  const auto text = read_file(directory + "/" + name, text_max_bytes);
  if (!text && !is_lost(text.error())) return tl::unexpected(text.error());
  return json::parse(text.value_or(""), nullptr, false);
}

std::uint64_t data_size_in(const std::string& directory) {
  std::error_code missing;
  const auto bytes = std::filesystem::file_size(directory + "/data", missing);
  return missing ? 0 : bytes;
}

std::string disk_of(const std::string& directory) {
  return directory.substr(directory.rfind('/') + 1);
}

}  // namespace

tl::expected<replication::stamp, error> read_stamp(const std::string& directory) {
  const auto stored = stamp_json_in(directory);
  if (!stored) return tl::unexpected(stored.error());
  const json& j = *stored;
  if (!j.is_object()) return {};
  try {
    const storage::file_identity written_for{j.at("born").get<std::uint64_t>(),
                                             j.at("number").get<std::uint64_t>(),
                                             j.at("volume").get<std::uint64_t>()};
    if (j.at("disk") != disk_of(directory) || ::access((directory + "/data").c_str(), F_OK) != 0)
      return {};
    const auto file = identity_in(directory);
    if (!file) return tl::unexpected(file.error());
    const bool is_original = !storage::differ(written_for, *file);
    // Stamps of earlier releases have no size.
    const bool is_shortened =
        j.value("shortened", false) || data_size_in(directory) < j.value("bytes", std::uint64_t{0});
    return replication::stamp{j.at("generation").get<std::uint64_t>(),
                              is_shortened                 ? condition::shortened
                              : !j.at("whole").get<bool>() ? condition::inconsistent
                              : is_original                ? condition::complete
                                                           : condition::restored,
                              j.value("basis", std::uint64_t{0})};
  } catch (const json::exception&) {
    return {};
  }
}

tl::expected<std::uint64_t, error> last_written(const std::string& directory) {
  return stamp_json_in(directory).map([](const json& j) {
    const auto number = [&j](const char* key) {
      const auto at = j.is_object() ? j.find(key) : j.end();
      return at != j.end() && at->is_number_unsigned() ? at->get<std::uint64_t>() : 0;
    };
    return std::max(number("generation"), number("writer"));
  });
}

std::uint64_t encode_stamp_state(const replication::stamp& s) noexcept {
  return s.basis << condition_bits | static_cast<std::uint64_t>(s.status);
}

replication::stamp stamp_of(std::uint64_t generation, std::uint64_t state_bits) noexcept {
  const auto what = state_bits & ((1U << condition_bits) - 1);
  for (const auto status :
       {condition::complete, condition::inconsistent, condition::restored, condition::shortened})
    if (what == static_cast<std::uint64_t>(status))
      return {generation, status, state_bits >> condition_bits};
  return {};
}

replication::stamp common(const replication::stamp& a, const replication::stamp& b) noexcept {
  constexpr std::array worst_first{condition::shortened, condition::none, condition::inconsistent,
                                   condition::restored, condition::complete};
  const auto worst = *std::ranges::find_first_of(worst_first, std::array{a.status, b.status});
  if (worst == condition::none) return {};
  return {std::min(a.generation, b.generation), worst, std::min(a.basis, b.basis)};
}

tl::expected<replication::stamp, error> read_stamps(std::span<const std::string> directories) {
  if (directories.empty()) return {};
  auto all = read_stamp(directories.front());
  for (const auto& directory : directories.subspan(1))
    if (all) all = read_stamp(directory).map([&](const auto& one) { return common(*all, one); });
  return all;
}

tl::expected<void, error> write_stamp(const std::string& directory, const replication::stamp& s,
                                      std::uint64_t writer) {
  const auto file = identity_in(directory);
  if (!file) return tl::unexpected(file.error());
  const json j{{"disk", disk_of(directory)},
               {"generation", s.generation},
               {"whole", s.status == condition::complete},
               {"shortened", s.status == condition::shortened},
               {"bytes", data_size_in(directory)},
               {"born", file->born_ns},
               {"number", file->number},
               {"volume", file->volume},
               {"basis", s.basis},
               {"writer", writer}};
  const auto text = j.dump() + "\n";
  const auto path = directory + "/" + name;
  auto replaced = write_file(path, text, true);
  // Overwriting needs no new block. A torn write reads as an empty stamp, which is safe.
  if (!replaced && replaced.error().code == errc::disk_full)
    replaced = overwrite_file(path, text, true);
  if (replaced) (void)::unlink((directory + prefilled_name).c_str());
  return replaced;
}

}  // namespace blixard::disks
