#include "apps/node/node_addresses.hpp"

#include <nlohmann/json.hpp>
#include <string>

#include "runtime/base/os/exit_code.hpp"
#include "runtime/base/os/system.hpp"

namespace blixard::apps {

start_result<net::address> to_address(const endpoint& e) {
  auto parsed = net::address::parse(to_string(e));
  if (parsed) return *parsed;
  return tl::unexpected(
      start_error{static_cast<int>(exit_code::configuration), parsed.error().message});
}

net::address second_address_of(const node_config& config) {
  const auto second = config.second_endpoint();
  return second ? to_address(*second).value_or(net::address{}) : net::address{};
}

start_result<void> set_dial_overrides(const node_config& config, net::transport& io) {
  for (const auto& [id, where] : config.dial) {
    const auto dialled = to_address(where);
    if (!dialled) return tl::unexpected(dialled.error());
    io.set_dial_override(id, *dialled);
  }
  return {};
}

void remember_second_addresses(const actors::shared_info& info, net::loop& loop,
                               net::transport& io) {
  using nlohmann::json;
  constexpr std::uint64_t interval_ns = 1'000'000'000;
  const auto path = info.data_dir + "/second-addresses.json";
  auto saved = json::parse(read_file(path).value_or(""), nullptr, false);
  if (!saved.is_object()) saved = json::object();
  for (const auto& [id, text] : saved.items())
    if (const auto where = net::address::parse(text.is_string() ? text.get<std::string>() : ""))
      io.set_second_address(node_id{std::strtoull(id.c_str(), nullptr, 10)}, *where);
  loop.every(interval_ns, [&info, &io, path, saved]() mutable {
    auto now = json::object();
    for (const auto& p : io.peers())
      if (p.second.valid()) now[to_string(p.node)] = p.second.to_string();
    if (now == saved) return;
    saved = now;
    info.write_later([path, text = now.dump() + "\n"] { (void)write_file(path, text, true); });
  });
}

}  // namespace blixard::apps
