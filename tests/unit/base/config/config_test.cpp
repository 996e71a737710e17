// Tests node configuration: the sources of settings, their precedence, and the errors for invalid
// settings.
#include "runtime/base/config/config.hpp"

#include <fstream>

#include "runtime/base/config/settings.hpp"
#include "runtime/base/os/home.hpp"
#include "runtime/base/text/names.hpp"

namespace blixard {
namespace {

using strings = std::vector<std::string>;
using variables = std::map<std::string, std::string, std::less<>>;

config_sources sources(variables env, std::string file = {}) {
  config_sources out;
  out.home = "/home/me";
  out.variables = std::move(env);
  out.read_file =
      [file = std::move(file)](const std::string& path) -> tl::expected<std::string, error> {
    if (path != "b.toml") return tl::unexpected(make_error(errc::not_found, "No such file"));
    return file;
  };
  return out;
}

strings with_required(strings more) {
  strings out{"--id", "1", "--data-dir", "d"};
  out.insert(out.end(), more.begin(), more.end());
  return out;
}

tl::expected<node_config, config_error> parse(strings args, config_sources from = sources({})) {
  return parse_node_config(args, from).map([](const node_request& r) { return r.config; });
}

TEST(config, defaults_match_the_documentation) {
  const auto c = parse(with_required({}));
  ASSERT_TRUE(c) << c.error().message;
  EXPECT_EQ(c->id, node_id{1});
  EXPECT_EQ(c->data_dir, "d");
  EXPECT_EQ(c->name, "node-1");
  EXPECT_EQ(to_string(c->bind), "127.0.0.1:7001");
  EXPECT_EQ(to_string(c->metrics), "127.0.0.1:9464");
  EXPECT_FALSE(c->advertise);
  EXPECT_FALSE(c->bootstrap);
  EXPECT_EQ(c->heartbeat_ms, 50u);
  EXPECT_EQ(c->election_min_ms, 150u);
  EXPECT_EQ(c->election_max_ms, 300u);
}

TEST(config, certificates_in_the_data_directory_are_the_default) {
  auto from = sources({});
  from.read_file = [](const std::string& path) -> tl::expected<std::string, error> {
    return path == "d/tls/newest-ca.pem" ? "-----BEGIN CERTIFICATE-----" : "";
  };
  const auto own = parse(with_required({"--bind", "10.0.0.1:7001", "--tls-ca", "ours.pem"}), from);
  ASSERT_TRUE(own) << own.error().message;
  EXPECT_TRUE(own->tls.of_cluster);
  EXPECT_EQ(own->tls.ca + " " + own->tls.cert + " " + own->tls.key + " " + own->tls.clients_ca,
            "d/tls/ca.pem d/tls/node.pem d/tls/node.key ours.pem");
  const auto named =
      parse(with_required({"--tls-ca", "a", "--tls-cert", "b", "--tls-key", "c"}), from);
  EXPECT_FALSE(named->tls.of_cluster);
  EXPECT_EQ(named->tls.ca, "a");
}

TEST(config, every_flag_is_parsed) {
  const auto c = parse(with_required({"--bind",
                                      "127.0.0.1:0",
                                      "--advertise",
                                      "127.0.0.1:9",
                                      "--metrics",
                                      "[::1]:0",
                                      "--name",
                                      "a",
                                      "--join",
                                      "127.0.0.1:1,127.0.0.1:2",
                                      "--join=127.0.0.1:3",
                                      "--vcpus",
                                      "4",
                                      "--memory",
                                      "2G",
                                      "--disk",
                                      "1T",
                                      "--overcommit",
                                      "moderate",
                                      "--label",
                                      "zone=a",
                                      "--label",
                                      "x=",
                                      "--backend",
                                      "process",
                                      "--backend",
                                      "qemu",
                                      "--repl",
                                      "--log-level",
                                      "debug",
                                      "--dial",
                                      "2=127.0.0.1:7",
                                      "--dial",
                                      "3=127.0.0.1:8",
                                      "--replicas-after",
                                      "30s",
                                      "--tick-ms",
                                      "5",
                                      "--heartbeat-ms",
                                      "20",
                                      "--election-min-ms",
                                      "60",
                                      "--election-max-ms",
                                      "90",
                                      "--election-rank",
                                      "2",
                                      "--reads",
                                      "lease",
                                      "--clock-drift-percent",
                                      "5",
                                      "--witness",
                                      "--window",
                                      "fixed",
                                      "--snapshot-entries",
                                      "100",
                                      "--snapshot-rate",
                                      "3M",
                                      "--segment-bytes",
                                      "1M",
                                      "--max-frame-bytes",
                                      "6M",
                                      "--memory-cap",
                                      "64M",
                                      "--seed",
                                      "7",
                                      "--guest-kernel",
                                      "k",
                                      "--guest-initrd",
                                      "i"}));
  ASSERT_TRUE(c) << c.error().message;
  EXPECT_EQ(c->bind.port, 0);
  EXPECT_EQ(to_string(*c->advertise), "127.0.0.1:9");
  EXPECT_EQ(c->metrics.host, "::1");
  EXPECT_EQ(c->name, "a");
  ASSERT_EQ(c->join.size(), 3u);
  EXPECT_EQ(c->join[2].port, 3);
  EXPECT_EQ(c->vcpus, 4u);
  EXPECT_EQ(c->memory_bytes, 2ULL << 30);
  EXPECT_EQ(c->disk_bytes, 1ULL << 40);
  EXPECT_EQ(c->overcommit, "moderate");
  EXPECT_EQ(c->labels, (std::map<std::string, std::string>{{"zone", "a"}, {"x", ""}}));
  EXPECT_EQ(c->backends, (strings{"process", "qemu"}));
  EXPECT_TRUE(c->repl);
  EXPECT_EQ(c->log_level, "debug");
  EXPECT_EQ(to_string(c->dial.at(node_id{3})), "127.0.0.1:8");
  EXPECT_EQ(c->replicas_after_ms, 30'000u);
  EXPECT_EQ(c->tick_ms, 5u);
  EXPECT_EQ(c->heartbeat_ms, 20u);
  EXPECT_EQ(c->election_min_ms, 60u);
  EXPECT_EQ(c->election_max_ms, 90u);
  EXPECT_EQ(c->election_rank, 2u);
  EXPECT_TRUE(c->lease_reads);
  EXPECT_EQ(c->clock_drift_percent, 5u);
  EXPECT_TRUE(c->witness);
  EXPECT_FALSE(c->adaptive_window);
  EXPECT_EQ(c->snapshot_entries, 100u);
  EXPECT_EQ(c->snapshot_rate, 3u << 20);
  EXPECT_EQ(c->segment_bytes, 1u << 20);
  EXPECT_EQ(c->max_frame_bytes, 6u << 20);
  EXPECT_EQ(c->memory_cap_bytes, 64u << 20);
  EXPECT_EQ(c->seed, 7u);
  EXPECT_EQ(c->guest_kernel, "k");
  EXPECT_EQ(c->guest_initrd, "i");
}

TEST(config, flags_override_variables_which_override_the_file) {
  const std::string file = "vcpus = 1\nmemory = \"1G\"\nname = \"f\"\nlabel = [\"from=file\"]\n";
  const auto c = parse(with_required({"--config", "b.toml", "--vcpus", "3"}),
                       sources({{"BLIXARD_VCPUS", "2"}, {"BLIXARD_MEMORY", "2G"}}, file));
  ASSERT_TRUE(c) << c.error().message;
  EXPECT_EQ(c->vcpus, 3u);
  EXPECT_EQ(c->memory_bytes, 2ULL << 30);
  EXPECT_EQ(c->name, "f");
  EXPECT_EQ(c->labels.at("from"), "file");
}

TEST(config, a_list_from_a_higher_priority_source_replaces_the_whole_list) {
  const std::string file = "label = [\"a=1\", \"b=2\"]\n";
  const auto c =
      parse(with_required({"--config", "b.toml"}), sources({{"BLIXARD_LABEL", "c=3,d=4"}}, file));
  ASSERT_TRUE(c) << c.error().message;
  EXPECT_EQ(c->labels, (std::map<std::string, std::string>{{"c", "3"}, {"d", "4"}}));
}

TEST(config, the_file_supports_keys_arrays_and_tables) {
  const std::string file = R"(
id = 2
data_dir = "/var/lib/b"      # either spelling
election-min-ms = 200
bootstrap = true
backend = ["process"]
[label]
zone = "b"
rack = 7
[dial]
1 = "127.0.0.1:7101"
)";
  const auto c = parse({}, sources({{"BLIXARD_CONFIG", "b.toml"}}, file));
  ASSERT_TRUE(c) << c.error().message;
  EXPECT_EQ(c->id, node_id{2});
  EXPECT_EQ(c->data_dir, "/var/lib/b");
  EXPECT_EQ(c->election_min_ms, 200u);
  EXPECT_TRUE(c->bootstrap);
  EXPECT_EQ(c->labels.at("rack"), "7");
  EXPECT_EQ(c->dial.at(node_id{1}).port, 7101);
}

TEST(config, lists_in_variables_may_have_blanks_and_quotes) {
  const auto c = parse(with_required({}), sources({{"BLIXARD_LABEL", "\"zone=a, rack = 7 ,\""},
                                                   {"BLIXARD_BACKEND", " 'qemu', process "},
                                                   {"BLIXARD_JOIN", "127.0.0.1:1, 127.0.0.1:2"},
                                                   {"BLIXARD_MEMORY", "\"2G\""},
                                                   {"BLIXARD_NAME", " web "}}));
  ASSERT_TRUE(c) << c.error().message;
  EXPECT_EQ(c->labels, (std::map<std::string, std::string>{{"zone", "a"}, {"rack", "7"}}));
  EXPECT_EQ(c->backends, (strings{"qemu", "process"}));
  EXPECT_EQ(c->join.size(), 2u);
  EXPECT_EQ(c->memory_bytes, 2ULL << 30);
  EXPECT_EQ(c->name, "web");
}

TEST(config, each_item_of_a_variable_may_be_quoted) {
  const auto c =
      parse(with_required({}), sources({{"BLIXARD_JOIN", R"("127.0.0.1:1","127.0.0.1:2")"},
                                        {"BLIXARD_BACKEND", "'qemu','process'"},
                                        {"BLIXARD_DIAL", R"("2=127.0.0.1:3", "3=127.0.0.1:4")"},
                                        {"BLIXARD_LABEL", R"("zone"="a","rack=7")"},
                                        {"BLIXARD_CONFIG", " \"b.toml\" "}},
                                       "vcpus = 3\n"));
  ASSERT_TRUE(c) << c.error().message;
  ASSERT_EQ(c->join.size(), 2u);
  EXPECT_EQ(c->join[1].port, 2);
  EXPECT_EQ(c->backends, (strings{"qemu", "process"}));
  ASSERT_EQ(c->dial.size(), 2u);
  EXPECT_EQ(c->dial.at(node_id{3}).port, 4);
  EXPECT_EQ(c->labels, (std::map<std::string, std::string>{{"zone", "a"}, {"rack", "7"}}));
  EXPECT_EQ(c->vcpus, 3u);
}

TEST(config, log_level_accepts_the_names_used_in_the_log) {
  for (const auto& [written, level] : std::map<std::string, std::string>{
           {"WARNING", "warn"}, {"err", "error"}, {"critical", "critical"}})
    EXPECT_EQ(parse(with_required({"--log-level", written}))->log_level, level);
}

TEST(config, keywords_are_case_insensitive) {
  const auto c = parse(with_required({"--log-level", "DEBUG", "--backend", "QEMU"}),
                       sources({{"BLIXARD_BOOTSTRAP", "True"}}));
  ASSERT_TRUE(c) << c.error().message;
  EXPECT_EQ(c->log_level, "debug");
  EXPECT_EQ(c->backends, strings{"qemu"});
  EXPECT_TRUE(c->bootstrap);
}

TEST(config, a_tilde_is_expanded_in_every_path_setting) {
  const std::string file = "tls_ca = \"~/ca.pem\"\nname = \"a\"\n";
  auto from = sources({{"BLIXARD_TLS_CERT", "~/cert.pem"}, {"BLIXARD_TLS_KEY", "/k~"}}, file);
  const auto c = parse({"--id", "1", "--data-dir=~", "--config", "b.toml"}, from);
  ASSERT_TRUE(c) << c.error().message;
  EXPECT_EQ(c->data_dir, "/home/me");
  EXPECT_EQ(c->tls.ca, "/home/me/ca.pem");
  EXPECT_EQ(c->tls.cert, "/home/me/cert.pem");
  EXPECT_EQ(c->tls.key, "/k~");
  from.read_file = [](const std::string& path) -> tl::expected<std::string, error> {
    return tl::unexpected(make_error(errc::not_found, "asked for " + path));
  };
  EXPECT_EQ(parse(with_required({"--config=~/b.toml"}), from).error().message,
            "/home/me/b.toml: asked for /home/me/b.toml");
}

TEST(home, only_a_leading_tilde_is_expanded) {
  EXPECT_EQ(expand_home("~", "/root"), "/root");
  EXPECT_EQ(expand_home("~/a", "/root"), "/root/a");
  EXPECT_EQ(expand_home("~/a", "/"), "/a");
  for (const std::string unchanged : {"", "/a/~", "~me/a", "a~", "./~"})
    EXPECT_EQ(expand_home(unchanged, "/root"), unchanged);
}

TEST(home, falls_back_to_the_users_home_when_the_variable_is_unset) {
  const char* before = std::getenv("HOME");
  const std::string kept = before != nullptr ? before : "";
  ::unsetenv("HOME");
  EXPECT_TRUE(home_directory().starts_with("/"));
  if (!kept.empty()) ::setenv("HOME", kept.c_str(), 1);
}

TEST(home, is_expanded_in_path_variables) {
  ::setenv("BLIXARD_TEST_PATH", " '~/a b' ", 1);
  EXPECT_EQ(path_variable("BLIXARD_TEST_PATH"), home_directory() + "/a b");
  ::unsetenv("BLIXARD_TEST_PATH");
  EXPECT_EQ(path_variable("BLIXARD_TEST_PATH"), "");
}

TEST(config, the_file_may_have_a_bom_and_crlf_but_not_be_utf16) {
  const auto c = parse(with_required({"--config", "b.toml"}),
                       sources({}, "\xef\xbb\xbfvcpus = 3\r\nname = \"f\"\r\n"));
  ASSERT_TRUE(c) << c.error().message;
  EXPECT_EQ(c->vcpus, 3u);
  EXPECT_EQ(c->name, "f");
  using namespace std::string_literals;
  for (const auto& utf16 : {"\xff\xfev\0c\0"s, "\xfe\xff\0v\0c"s, "v\0c\0"s, "\0v\0c"s}) {
    const auto wide = parse(with_required({"--config", "b.toml"}), sources({}, utf16));
    ASSERT_FALSE(wide);
    EXPECT_EQ(wide.error().message, "b.toml:1: the file is not UTF-8");
    EXPECT_EQ(wide.error().hint, "save it as UTF-8");
  }
}

struct mistake {
  strings args;
  variables env;
  std::string file;
  exit_code code;
  std::string message;  // expected substring
  std::string hint;     // expected substring
};

TEST(config, an_error_gives_its_location_and_a_hint) {
  constexpr auto usage = exit_code::usage;
  constexpr auto configuration = exit_code::configuration;
  const strings file_flag{"--config", "b.toml"};
  const std::vector<mistake> cases{
      {{"--memroy", "1G"}, {}, "", usage, "unknown flag --memroy", "did you mean --memory?"},
      {{"--memroy=1G"}, {}, "", usage, "unknown flag --memroy", "did you mean --memory?"},
      {{"--zzzzzzzz"}, {}, "", usage, "unknown flag --zzzzzzzz", "--help"},
      {{"extra"}, {}, "", usage, "unexpected argument \"extra\"", "--help"},
      {{"--memory", "12X"}, {}, "", usage, "--memory: \"12X\" is not a size", "256M"},
      {{"--memory"}, {}, "", usage, "--memory", ""},
      {{"--memory", "8192"}, {}, "", usage, "--memory: \"8192\" without a unit", "mean 8192M?"},
      {{"--disk", "40"}, {}, "", usage, "--disk: \"40\" without a unit", "mean 40G?"},
      {{"--name", "A_b"}, {}, "", usage, "--name: \"A_b\" is not a valid name", "a-z"},
      {{"--id", "2"}, {}, "", usage, "--id", ""},
      {{"--backend", "quemu"}, {}, "", usage, "--backend: \"quemu\"", "did you mean qemu?"},
      {{"--log-level", "wran"}, {}, "", usage, "--log-level", "did you mean warn?"},
      {{"--label", "zone"}, {}, "", usage, "--label: \"zone\" is not a label", "KEY=VALUE"},
      {{"--label", "a=1", "--label", "a=2"}, {}, "", usage, "given twice", ""},
      {{"--label", "zone=\xe4"}, {}, "", usage, "the label zone is not UTF-8", ""},
      {{"--join", "127.0.0.1"}, {}, "", usage, "--join", "HOST:PORT"},
      {{"--join", "127.0.0.1:0"}, {}, "", usage, "port 0", ""},
      {{"--advertise", "127.0.0.1:0"}, {}, "", usage, "port 0", ""},
      {{"--dial", "0=127.0.0.1:1"}, {}, "", usage, "--dial", "2=127.0.0.1:7102"},
      {{"--dial", "1=127.0.0.1:1"}, {}, "", configuration, "dial contains this node's own ID", ""},
      {{"--bootstrap", "--join", "127.0.0.1:1"},
       {},
       "",
       usage,
       "cannot be used together",
       "existing"},
      {{}, {{"BLIXARD_VCPUS", "many"}}, "", configuration, "BLIXARD_VCPUS: \"many\"", ""},
      {{}, {{"BLIXARD_BOOTSTRAP", "maybe"}}, "", configuration, "must be true or false", ""},
      {file_flag,
       {},
       "vcpus = 1\n\nmemroy = \"1G\"\n",
       configuration,
       "b.toml:3: unknown key memroy",
       "did you mean memory?"},
      {file_flag, {}, "[qqqqqqqqqqqqqq]\n", configuration, "b.toml:1: unknown key", ""},
      {file_flag,
       {},
       "memory = 1\nvcpus = 1.5\n",
       configuration,
       "b.toml:2: vcpus: wrong type",
       "expected N"},
      {file_flag, {}, "vcpus = [1]\n", configuration, "b.toml:1: vcpus: wrong type", ""},
      {file_flag, {}, "\nmemory = \"12X\"\n", configuration, "b.toml:2: memory: \"12X\"", "256M"},
      {file_flag, {}, "data_dir = \"x\"\ndata-dir = \"y\"\n", configuration, "given twice", ""},
      {file_flag, {}, "vcpus = \n", configuration, "b.toml:1: ", ""},
      {file_flag, {}, "\nname = \"m\xfcnchen\"\n", configuration, "b.toml:2: ", "as UTF-8"},
      {{"--config", "none.toml"}, {}, "", configuration, "none.toml: No such file", "TOML"},
      {{"--bind", "0.0.0.0:7001"},
       {},
       "",
       configuration,
       "0.0.0.0:7001 is not a loopback",
       "mutual TLS"},
      {{"--tls-ca", "ca.pem"}, {}, "", configuration, "tls-cert is missing", "together"},
      {{}, {{"BLIXARD_TLS_KEY", "k.pem"}}, "", configuration, "tls-ca is missing", "together"},
      {file_flag,
       {},
       "tls_ca = \"a\"\ntls_cert = \"b\"\n",
       configuration,
       "tls-key is missing",
       ""},
      {{"--tick-ms", "0"}, {}, "", configuration, "tick-ms is 0", ""},
      {{"--heartbeat-ms", "5"}, {}, "", configuration, "heartbeat-ms is shorter", ""},
      {{"--heartbeat-ms", "100"}, {}, "", configuration, "election-min-ms is shorter", ""},
      {{"--election-rank", "16"}, {}, "", usage, "is not a number up to 15", ""},
      {{"--window", "large"}, {}, "", usage, "is not one of adaptive, fixed", ""},
      {{"--reads", "stale"}, {}, "", usage, "is not one of quorum, lease", ""},
      {{"--clock-drift-percent", "51"}, {}, "", usage, "is not a number up to 50", ""},
      {{"--witness", "--bootstrap"},
       {},
       "",
       usage,
       "bootstrap and witness cannot be used together",
       ""},
      {{"--election-max-ms", "150"}, {}, "", configuration, "election-max-ms is not longer", ""},
      {{"--segment-bytes", "1K"}, {}, "", configuration, "segment-bytes: 1K is", ""},
      {{"--max-frame-bytes", "1G"}, {}, "", configuration, "max-frame-bytes", ""},
      {{"--max-frame-bytes", "5M"}, {}, "", configuration, "5M is not between 6M", ""},
      {{"--snapshot-entries", "0"}, {}, "", configuration, "snapshot-entries", ""},
  };
  for (const auto& m : cases) {
    const auto c = parse(with_required(m.args), sources(m.env, m.file));
    ASSERT_FALSE(c) << m.message;
    EXPECT_NE(c.error().message.find(m.message), std::string::npos) << c.error().message;
    EXPECT_NE(c.error().hint.find(m.hint), std::string::npos) << c.error().hint;
    EXPECT_EQ(c.error().code, m.code) << c.error().message;
  }
}

TEST(config, id_and_data_directory_are_required) {
  EXPECT_EQ(parse({"--data-dir", "d"}).error().message, "id is missing");
  EXPECT_EQ(parse({"--id", "1"}).error().message, "data-dir is missing");
  EXPECT_EQ(parse({"--id", "0", "--data-dir", "d"}).error().message, "--id: node IDs start at 1");
}

TEST(config, the_data_directory_defaults_to_the_systemd_state_directory) {
  const auto service = sources({{"STATE_DIRECTORY", "/var/lib/blixard"}});
  const auto kept = parse({"--id", "1"}, service);
  ASSERT_TRUE(kept) << kept.error().message;
  EXPECT_EQ(kept->data_dir, "/var/lib/blixard");
  EXPECT_EQ(parse(with_required({}), service)->data_dir, "d");
}

TEST(config, help_works_even_with_invalid_flags) {
  const strings args{"--nonsense", "--help"};
  const auto r = parse_node_config(args, sources({}));
  ASSERT_TRUE(r);
  EXPECT_TRUE(r->help);
}

TEST(config, an_unknown_variable_gives_a_warning_with_a_suggestion) {
  const auto r =
      parse_node_config(with_required({}), sources({{"BLIXARD_MEMROY", "1G"},
                                                    {"BLIXARD_VCPUS", "3"},
                                                    {"BLIXARD_QEMU", "/usr/bin/qemu-system-x86_64"},
                                                    {"BLIXARD_SOMETHING_ELSE", "1"}}));
  ASSERT_TRUE(r) << r.error().message;
  EXPECT_EQ(r->config.vcpus, 3u);
  EXPECT_EQ(
      r->warnings,
      (strings{
          "the variable BLIXARD_MEMROY is unknown and was ignored: did you mean BLIXARD_MEMORY?",
          "the variable BLIXARD_SOMETHING_ELSE is unknown and was ignored"}));
}

TEST(config, a_variable_that_overrides_the_file_gives_a_warning) {
  const auto warnings = [](variables env, strings args) {
    args.insert(args.end(), {"--config", "b.toml"});
    const auto r = parse_node_config(with_required(args), sources(std::move(env), "vcpus = 4\n"));
    return r ? r->warnings : strings{r.error().message};
  };
  EXPECT_EQ(warnings({{"BLIXARD_VCPUS", "3"}}, {}),
            strings{"the variable BLIXARD_VCPUS overrides b.toml:1: vcpus with \"3\""});
  EXPECT_EQ(warnings({{"BLIXARD_VCPUS", "4"}}, {}), strings{}) << "both have the same value";
  EXPECT_EQ(warnings({{"BLIXARD_VCPUS", "3"}}, {"--vcpus", "2"}), strings{})
      << "the flag overrides both";
  EXPECT_EQ(warnings({{"BLIXARD_MEMORY", "1G"}}, {}), strings{}) << "the file does not set memory";
}

TEST(config, accepts_usual_spellings_and_warns_of_a_missing_unit) {
  const auto r =
      parse_node_config(with_required({"--replicas-after", "10", "--election-max-ms", "1.5s",
                                       "--snapshot-rate", "8 MB/s", "--segment-bytes", "65536"}),
                        sources({}))
          .value();
  EXPECT_EQ(r.config.replicas_after_ms, 10'000U);
  EXPECT_EQ(r.config.election_max_ms, 1500U);
  EXPECT_EQ(r.config.snapshot_rate, 8U << 20);
  EXPECT_EQ(r.warnings, strings{"replicas-after 10 has no unit, so it means 10 seconds; for "
                                "another unit, add m, h or d"});
}

TEST(config, a_name_that_looks_like_another_nodes_id_gives_a_warning) {
  const auto warnings = [](const char* name) {
    return parse_node_config(with_required({"--name", name}), sources({})).value().warnings.size();
  };
  for (const char* name : {"2", "node-2"}) EXPECT_EQ(warnings(name), 1U) << name;
  for (const char* name : {"1", "node-1", "rack-2", "2a"}) EXPECT_EQ(warnings(name), 0U) << name;
}

TEST(config, a_setting_without_effect_gives_a_warning) {
  const auto warnings = [](const strings& args) {
    return parse_node_config(with_required(args), sources({})).value().warnings;
  };
  const std::vector<std::pair<strings, std::string>> cases{
      {{"--memory", "4G", "--witness"}, "a witness runs no VMs"},
      {{"--network", "routed", "--backend", "process"}, "backend does not include qemu"},
      {{"--device", "key=usb:0529:0001", "--backend", "process"}, "backend does not include qemu"},
      {{"--guest-initrd", "/initrd"}, "guest-kernel is not set"},
      {{"--page-dir", "/site", "--http", "off"}, "http is off"},
      {{"--http-name", "a.example"},
       "the cluster does not sign this node's certificate for the API"},
      {{"--clock-drift-percent", "5"}, "reads is not lease"}};
  for (const auto& [args, why] : cases)
    EXPECT_EQ(warnings(args), strings{args[0] + " has no effect: " + why});
  EXPECT_EQ(warnings({"--witness", "--network", "off"}), strings{});
  EXPECT_EQ(warnings({"--guest-kernel", "/kernel", "--guest-initrd", "/initrd", "--reads", "lease",
                      "--clock-drift-percent", "5", "--network", "routed"}),
            strings{});
}

TEST(config, capacity_and_labels_must_be_within_the_cluster_limits) {
  for (const char* flag : {"--memory", "--disk"}) {
    EXPECT_TRUE(parse(with_required({flag, "1P"}))) << flag;
    EXPECT_FALSE(parse(with_required({flag, "2P"}))) << flag;
    EXPECT_FALSE(parse(with_required({flag, "1P", "--overcommit", "aggressive"}))) << flag;
  }
  strings labels;
  for (int i = 0; i < 64; ++i) labels.push_back("--label=k" + std::to_string(i) + "=v");
  EXPECT_TRUE(parse(with_required(labels)));
  labels.emplace_back("--label=one=more");
  EXPECT_FALSE(parse(with_required(labels)));
}

TEST(config, a_non_loopback_metrics_address_gives_a_warning) {
  const auto warnings_at = [](const char* where) {
    const auto r = parse_node_config(with_required({"--metrics", where}), sources({}));
    return r ? r->warnings : std::vector<std::string>{"refused"};
  };
  EXPECT_TRUE(warnings_at("127.0.0.1:9464").empty());
  EXPECT_TRUE(warnings_at("[::1]:0").empty());
  for (const char* open : {"0.0.0.0:9464", "10.0.0.7:9464", "[::]:9464"}) {
    const auto w = warnings_at(open);
    ASSERT_EQ(w.size(), 1U) << open;
    EXPECT_TRUE(w[0].starts_with("metrics: " + std::string(open) + " is not a loopback")) << w[0];
  }
}

TEST(config, the_api_needs_loopback_without_tls_and_avoids_port_clashes_on_a_shared_host) {
  const auto http_with = [](const strings& flags) -> std::string {
    const auto r = parse_node_config(with_required(flags), sources({}));
    if (!r) return "refused";
    const auto& http = r->config.http;
    return (http.address ? to_string(*http.address) : "off") + (http.is_explicit ? ", chosen" : "");
  };
  EXPECT_EQ(http_with({}), "127.0.0.1:7080");
  EXPECT_EQ(http_with({"--metrics", "127.0.0.1:0"}), "127.0.0.1:0");
  EXPECT_EQ(http_with({"--metrics", "127.0.0.1:0", "--http", "[::1]:80"}), "[::1]:80, chosen");
  EXPECT_EQ(http_with({"--http", "Off"}), "off, chosen");
  EXPECT_EQ(http_with({"--http", "0.0.0.0:80", "--tls-ca=a", "--tls-cert=c", "--tls-key=k"}),
            "0.0.0.0:80, chosen");
  for (const auto* wrong : {"--http=0.0.0.0:80", "--http=80", "--http-key=k", "--http-name=a,URI:b",
                            "--http-name=1.2.3"})
    EXPECT_EQ(http_with({wrong}), "refused") << wrong;
}

TEST(config, every_setting_is_in_the_help_and_has_a_flag_a_key_and_a_variable) {
  const auto text = node_usage();
  for (const auto& s : setting_table()) {
    EXPECT_NE(text.find("--" + std::string(s.name)), std::string::npos) << s.name;
    EXPECT_EQ(find_setting(key_of(s)), &s);
    EXPECT_EQ(find_setting(s.name), &s);
    EXPECT_TRUE(variable_of(s.name).starts_with("BLIXARD_"));
  }
}

TEST(config, copies_after_is_refused_with_its_new_name) {
  auto in_variable = sources({});
  in_variable.variables["BLIXARD_COPIES_AFTER"] = "3m";
  const auto in_file = [](const std::string& key) {
    auto all = sources({});
    all.read_file = [key](const std::string&) { return key + " = '3m'"; };
    return parse(with_required({"--config", "f"}), all);
  };
  for (const auto& [refused, new_name] :
       {std::pair{parse(with_required({"--copies-after=3m"})), "--replicas-after"},
        std::pair{parse(with_required({}), in_variable), "BLIXARD_REPLICAS_AFTER"},
        std::pair{in_file("copies_after"), "replicas_after"},
        std::pair{in_file("copies-after"), "replicas_after"}}) {
    ASSERT_FALSE(refused) << new_name;
    EXPECT_EQ(refused.error().hint, std::string{"it is now called "} + new_name);
  }
}

TEST(dns_label, edge_cases) {
  for (const std::string ok : {"a", "0", "web-1", "a--b"}) EXPECT_TRUE(is_dns_label(ok)) << ok;
  EXPECT_TRUE(is_dns_label(std::string(63, 'a')));
  for (const std::string bad : {"", "-a", "a-", "A", "a_b", "a.b", "ä", "a b"})
    EXPECT_FALSE(is_dns_label(bad)) << bad;
  EXPECT_FALSE(is_dns_label(std::string(64, 'a')));
}

TEST(natural_order, compares_digits_as_numbers_of_any_length) {
  const std::vector<std::string> sorted{"",
                                        "0",
                                        "2",
                                        "10",
                                        "a",
                                        "a-1",
                                        "a-10",
                                        "a1",
                                        "a1b",
                                        "a01b2",
                                        "a1b10",
                                        "a2",
                                        "a10",
                                        "b",
                                        "p007",
                                        "p07",
                                        "p7",
                                        "p99999999999999999999998",
                                        "p99999999999999999999999"};
  auto shuffled = sorted;
  std::ranges::reverse(shuffled);
  std::ranges::sort(shuffled, natural_less);
  EXPECT_EQ(shuffled, sorted);
}

TEST(config, a_directory_is_rejected_as_a_configuration_file) {
  const auto c = parse(with_required({"--config", "/tmp"}), system_sources());
  ASSERT_FALSE(c);
  EXPECT_EQ(c.error().code, exit_code::configuration);
  EXPECT_EQ(c.error().message, "/tmp: Is a directory");
}

TEST(config, a_repeated_flag_or_missing_value_has_a_clear_error) {
  EXPECT_EQ(parse({"--id", "1", "--id", "2"}).error().message, "--id is given twice");
  EXPECT_EQ(parse({"--id"}).error().message, "--id needs a value");
}

}  // namespace
}  // namespace blixard
