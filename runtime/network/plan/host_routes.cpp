#include "runtime/network/plan/host_routes.hpp"

#include <linux/rtnetlink.h>

#include <algorithm>
#include <array>

#include "runtime/network/plan/desired_state.hpp"
#include "runtime/network/plan/tools.hpp"

namespace blixard::network {

host_routes parse_routes(std::string_view json) {
  constexpr std::array discarding{RTN_BLACKHOLE, RTN_UNREACHABLE, RTN_PROHIBIT, RTN_THROW};
  host_routes out;
  for (const auto& route : nlohmann::json::parse(json, nullptr, false)) {
    const auto to = value_at<std::string>(route, "/dst");
    const auto has_type = [&](int type) {
      return value_at<std::string>(route, "/type") == std::to_string(type);
    };
    if (to.empty() || std::ranges::any_of(discarding, has_type)) continue;
    for (const auto& path : route.value("nexthops", nlohmann::json::array({route})))
      out.push_back(
          {.to = to == "default" ? "0.0.0.0/0" : to,
           .gateway = value_at<std::string>(path, "/gateway"),
           .link = value_at<std::string>(path, "/dev"),
           .is_default = to == "default" && !route.contains("table"),
           .is_ours = value_at<std::string>(route, "/protocol") == std::to_string(route_protocol)});
  }
  return out;
}

host_routes routes_of_host() {
  return parse_routes(
      run_tool({find_tool("ip"), "-json", "-Numeric", "-4", "route", "show", "table", "all"})
          .output);
}

}  // namespace blixard::network
