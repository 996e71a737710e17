#include "runtime/guard/shared/qemu_names.hpp"

#include <nlohmann/json.hpp>

namespace blixard::vm {

std::string node_of_disk(std::string_view id) {
  constexpr std::size_t digits = 16;  // QEMU limits node names to 31 bytes
  std::string out = "d";
  for (const char c : id)
    if (c != '-' && out.size() <= digits) out.push_back(c);
  return out;
}
std::string device_of_disk(std::string_view id) { return "disk-" + node_of_disk(id); }
std::string name_of_port(std::size_t port) { return "port" + std::to_string(port); }

std::string hostfwd_add(const std::string& forward) {
  return nlohmann::json{{"command-line", "hostfwd_add net0 " + forward}}.dump();
}

std::string hostfwd_remove(const std::string& forward) {
  const auto host_side = forward.substr(0, forward.find('-'));
  return nlohmann::json{{"command-line", "hostfwd_remove net0 " + host_side}}.dump();
}

}  // namespace blixard::vm
