#include "runtime/network/plan/cloud_metadata.hpp"

#include "runtime/base/os/system.hpp"

namespace blixard::network {

std::string cloud_router(const host_routes& routes, std::string_view product) {
  if (product.find("CloudStack") == std::string_view::npos) return {};
  for (const auto& route : routes)
    if (route.to == "0.0.0.0/0" && !route.gateway.empty()) return route.gateway;
  return {};
}

std::string cloud_router(const host_routes& routes) {
  constexpr std::size_t name_max_bytes = 256;
  return cloud_router(routes,
                      read_file("/sys/class/dmi/id/product_name", name_max_bytes).value_or(""));
}

}  // namespace blixard::network
