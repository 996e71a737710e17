#include "runtime/network/plan/cloud_metadata.hpp"

#include "runtime/base/os/system.hpp"

namespace blixard::network {

std::string cloud_router(std::string_view routes, std::string_view product) {
  constexpr std::string_view begin = "default via ";
  const auto at = routes.find(begin);
  if (product.find("CloudStack") == std::string_view::npos || at == std::string_view::npos)
    return {};
  const auto router = routes.substr(at + begin.size());
  return std::string{router.substr(0, router.find(' '))};
}

std::string cloud_router(std::string_view routes) {
  constexpr std::size_t name_max_bytes = 256;
  return cloud_router(routes,
                      read_file("/sys/class/dmi/id/product_name", name_max_bytes).value_or(""));
}

}  // namespace blixard::network
