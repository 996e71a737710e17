// Tests the command-line grammar: word splitting, commands, flags, help, completion and
// suggestions.
#include <algorithm>
#include <set>
#include <sstream>

#include "runtime/cli/core/build.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/complete.hpp"
#include "runtime/cli/core/ctl_exit.hpp"

namespace blixard::cli {
namespace {

using strings = std::vector<std::string>;

tl::expected<invocation, error> parse(const std::string& line) {
  return split_words(line).and_then([](const strings& words) { return parse_command(words); });
}

TEST(aliases, parse_like_the_current_names_and_have_help) {
  for (const auto& [alias_line, line] : std::vector<std::pair<std::string, std::string>>{
           {"vm ls --node 2", "vm list --node 2"},
           {"vm reboot db", "vm restart db"},
           {"vm shutdown db --force", "vm stop db --force"},
           {"node evacuate 2", "node drain 2"}}) {
    const auto got = parse(alias_line);
    const auto wanted = parse(line);
    ASSERT_TRUE(got && wanted) << line;
    EXPECT_EQ(std::tie(got->spec, got->args, got->flags),
              std::tie(wanted->spec, wanted->args, wanted->flags));
  }
  EXPECT_EQ(parse("reboot db").error().hint, "did you mean vm restart?");
  EXPECT_THAT(*help_text(strings{"vm", "ls"}), testing::HasSubstr("alias: vm ls"));
}

TEST(words, split_like_a_shell) {
  const std::vector<std::pair<std::string, strings>> cases{
      {"", {}},
      {"  \t ", {}},
      {"kv get k", {"kv", "get", "k"}},
      {"  a   b\t", {"a", "b"}},
      {"'a b' \"c d\"", {"a b", "c d"}},
      {"a'b c'd", {"ab cd"}},
      {"'' \"\"", {"", ""}},
      {R"("a\"b\\c\n")", {R"(a"b\c\n)"}},
      {R"('a\b')", {R"(a\b)"}},
      {R"(a\ b \')", {"a b", "'"}},
      {"a # comment", {"a"}},
      {"# comment", {}},
      {"a#b", {"a#b"}},
      {"'#' \\#", {"#", "#"}},
      {"a\r", {"a"}},
      {"käse", {"käse"}},
  };
  for (const auto& [line, words] : cases) {
    const auto got = split_words(line);
    ASSERT_TRUE(got) << line << ": " << got.error().message;
    EXPECT_EQ(*got, words) << line;
  }
}

TEST(words, an_unclosed_quote_or_escape_is_an_error) {
  for (const std::string line : {"'a", "\"a", "a\\", "kv put k \"x'", "# set up\rkv put a 1\r"}) {
    const auto got = split_words(line);
    ASSERT_FALSE(got) << line;
    EXPECT_EQ(got.error().code, errc::invalid_argument);
    EXPECT_FALSE(got.error().hint.empty());
  }
}

TEST(words, quoting_round_trips) {
  for (const std::string word :
       {"plain", "", "a b", "it's", "\"", "a'b\"c\\d", "#x", "tab\there", "new\nline", "-n", "ü"}) {
    const auto back = split_words(quote_word(word));
    ASSERT_TRUE(back) << word;
    EXPECT_EQ(*back, strings{word});
  }
}

TEST(words, escaping_round_trips_after_a_prefix) {
  for (const std::string word : {"plain", "two words", "it's", "a\"b", "back\\slash", "#hash"})
    EXPECT_EQ(*split_words("x" + escape_word(word)), strings{"x" + word});
}

TEST(parse, flag_values_must_be_utf8) {
  const auto got = parse_command(strings{"vm", "create", "web", "--label", "a=\xff"});
  ASSERT_FALSE(got);
  EXPECT_EQ(got.error().message, "--label is not UTF-8");
  EXPECT_TRUE(parse_command(strings{"kv", "put", "\xff", "\xfe"})) << "keys and values are bytes";
}

TEST(parse, the_after_key_of_kv_list_may_be_binary) {
  const std::string key("a\xff\0", 3);
  const auto list = parse_command(strings{"kv", "list", "--after", key});
  ASSERT_TRUE(list) << list.error().message;
  EXPECT_EQ(list->value("--after"), key);
  EXPECT_FALSE(parse_command(strings{"vm", "list", "--after", key})) << "names are text";
}

TEST(parse, flags_take_values_in_both_forms_and_anywhere) {
  const auto a = parse("vm create web --memory 1G --label a=1 --label=b=2 --stopped");
  ASSERT_TRUE(a) << a.error().message;
  EXPECT_EQ(a->arg(0), "web");
  EXPECT_EQ(a->value("--memory"), "1G");
  EXPECT_EQ(strings(a->values("--label").begin(), a->values("--label").end()),
            (strings{"a=1", "b=2"}));
  EXPECT_TRUE(a->has("--stopped"));
  EXPECT_FALSE(a->has("--vcpus"));
  const auto b = parse("vm create --stopped web");
  ASSERT_TRUE(b);
  EXPECT_EQ(b->arg(0), "web");
}

TEST(parse, words_that_only_look_like_flags_are_arguments) {
  EXPECT_EQ(parse("kv put k -5")->arg(1), "-5");
  EXPECT_EQ(parse("kv put k -")->arg(1), "-");
  EXPECT_EQ(parse("kv put k -- --stale")->arg(1), "--stale");
  EXPECT_EQ(parse("kv put k ''")->arg(1), "");
}

TEST(parse, watch_does_not_parse_the_flags_of_the_watched_command) {
  const auto w = parse("watch -n 1 vm logs web -n 5");
  ASSERT_TRUE(w) << w.error().message;
  EXPECT_EQ(w->value("-n"), "1");
  EXPECT_EQ(w->args, (strings{"vm", "logs", "web", "-n", "5"}));
}

TEST(parse, flags_are_recognised_after_several_names) {
  const auto s = parse("vm stop web db --force");
  ASSERT_TRUE(s) << s.error().message;
  EXPECT_EQ(s->args, (strings{"web", "db"}));
  EXPECT_TRUE(s->has("--force"));
  EXPECT_TRUE(parse("vm stop --label tier=web")) << "a label can be given instead of names";
  EXPECT_EQ(parse("vm stop").error().message, "vm stop needs NAME");
}

TEST(parse, text_with_a_nul_character_is_rejected_rather_than_truncated) {
  const auto got =
      parse_command(strings{"vm", "create", "web", "--command", std::string("a\0b", 3)});
  ASSERT_FALSE(got);
  EXPECT_EQ(got.error().code, errc::invalid_argument);
  EXPECT_EQ(got.error().message, "--command contains a NUL character");
  EXPECT_TRUE(parse_command(strings{"kv", "put", "k", std::string("a\0b", 3)}))
      << "values are bytes";
}

TEST(parse, every_command_takes_the_common_flags) {
  for (const auto& c : command_table()) {
    if (c.act != action::request) continue;
    std::string line{c.example};  // flags after "--" would belong to the nested command
    const auto inv =
        parse(line.insert(std::min(line.find(" -- "), line.size()), " -o json --timeout 2"));
    ASSERT_TRUE(inv) << c.name() << ": " << inv.error().message;
    EXPECT_EQ(inv->value("-o"), "json");
  }
}

struct mistake {
  std::string line;
  std::string message;
  std::string hint;
};

TEST(parse, errors_suggest_the_closest_valid_word) {
  const std::vector<mistake> cases{
      {"kv gte k", "unknown command kv gte", "did you mean kv get?"},
      {"mv list", "unknown command mv", "did you mean"},
      {"vn list", "unknown command vn", "did you mean vm?"},
      {"VM list", "unknown command VM", "did you mean vm?"},
      {"vm LIST", "unknown command vm LIST", "did you mean vm list?"},
      {"clutser status", "unknown command clutser", "did you mean cluster?"},
      {"create web", "unknown command create", "did you mean vm create?"},
      {"destroy web", "unknown command destroy", "`vm stop NAME --force` powers a VM off"},
      {"vm destroy web", "unknown command vm destroy", "`vm delete NAME` deletes a VM"},
      {"node stop 1", "unknown command node stop", "`node drain NODE` moves its VMs away"},
      {"failover", "unknown command failover", "`cluster plan --fail NODE`"},
      {"bye", "unknown command bye", "did you mean quit?"},
      {"xyzzyxyzzy", "unknown command xyzzyxyzzy", "try help"},
      {"vm", "vm needs a verb", "create | start"},
      {"vm fly web", "unknown command vm fly", "create | start"},
      {"vm create web --memroy 1G", "unknown flag --memroy for vm create",
       "did you mean --memory?"},
      {"vm create web --memroy=1G", "unknown flag --memroy for vm create",
       "did you mean --memory?"},
      {"vm list --stael", "unknown flag --stael for vm list", "did you mean --stale?"},
      {"kv get k --zzzzzzzzzz", "unknown flag --zzzzzzzzzz", "help kv get"},
      {"kv get", "kv get needs KEY", "usage: kv get KEY"},
      {"kv put k", "kv put needs VALUE", "usage: kv put"},
      {"vm create", "vm create needs NAME",
       "usage: vm create NAME... [FLAG...]; help vm create lists the flags"},
      {"kv put k v w", "unexpected argument \"w\"", "quote arguments"},
      {"vm create web --memory", "--memory needs a value", "--memory SIZE"},
      {"vm create web --memory 1G --memory 2G", "--memory is given twice", "help vm create"},
      {"vm create web --stopped=yes", "--stopped takes no value", ""},
      {"vm create web --backend quemu", "--backend: \"quemu\" is not a valid choice",
       "did you mean qemu?"},
      {"vm create web --strategy best", "--strategy: \"best\"", "most_available"},
      {"wait vm web --for=runing", "--for: \"runing\"", "did you mean running?"},
      {"timing yes", "timing: \"yes\" is not a valid choice", "on"},
      {"kv list -o yaml", "-o: \"yaml\"", "json"},
      {"kv put k “light blue”", "unexpected argument", "“ is a typographic quote"},
      {"vm create web —memory 1G", "unexpected argument", "— is a typographic dash: type --"},
      {"vm\u00a0list", "unknown command", "no-break space"},
  };
  for (const auto& m : cases) {
    const auto got = parse(m.line);
    ASSERT_FALSE(got) << m.line;
    EXPECT_EQ(got.error().code, errc::invalid_argument);
    EXPECT_NE(got.error().message.find(m.message), std::string::npos) << got.error().message;
    EXPECT_NE(got.error().hint.find(m.hint), std::string::npos)
        << m.line << ": " << got.error().hint;
  }
}

TEST(parse, an_error_quotes_at_most_a_line) {
  const std::string word(100'000, 'x');
  for (const auto& line : {word, "vm " + word, "vm list --" + word, "kv get a " + word,
                           "vm create a --backend " + word, "vm list --phase=" + word}) {
    const auto got = parse(line);
    ASSERT_FALSE(got);
    EXPECT_LE(got.error().message.size(), 160u) << got.error().message;
    EXPECT_LE(got.error().hint.size(), 240u) << "the longest hint lists the verbs of `vm`";
  }
}

TEST(table, names_are_unique_and_examples_parse_to_their_command) {
  std::set<std::string> names;
  for (const auto& c : command_table()) {
    EXPECT_TRUE(names.insert(c.name()).second) << c.name();
    const auto inv = parse(std::string(c.example));
    ASSERT_TRUE(inv) << c.example << ": " << inv.error().message;
    EXPECT_EQ(inv->spec, &c) << c.example;
    EXPECT_FALSE(c.summary.empty());
  }
}

TEST(table, every_request_can_be_built_from_its_example) {
  for (const auto& c : command_table()) {
    if (c.build == nullptr) continue;
    const auto r = c.build(*parse(std::string(c.example)), {1, "c", 2, 1234});
    ASSERT_TRUE(r) << c.name() << ": " << r.error().message;
    EXPECT_EQ(r->timeout_ms, 1234u) << c.name();
    EXPECT_FALSE(r->body.empty()) << c.name();
  }
}

/// Collapses whitespace, so that help text can be compared regardless of line wrapping.
std::string on_one_line(const std::string& text) {
  std::istringstream words(text);
  std::string out;
  for (std::string word; words >> word;) out += (out.empty() ? "" : " ") + word;
  return out;
}

TEST(help, every_command_and_flag_is_explained) {
  const auto all = help_text({});
  ASSERT_TRUE(all);
  for (const auto& c : command_table()) {
    EXPECT_NE(all->find(c.verb), std::string::npos);
    const auto words = *split_words(c.name());
    const auto text = help_text(words);
    ASSERT_TRUE(text) << c.name();
    EXPECT_NE(text->find(c.summary), std::string::npos);
    EXPECT_NE(text->find(c.example), std::string::npos);
    for (const auto& f : c.flags) {
      EXPECT_FALSE(f.help.empty()) << f.name;
      EXPECT_NE(on_one_line(*text).find(f.help), std::string::npos) << c.name() << " " << f.name;
    }
  }
}

TEST(help, no_line_is_longer_than_eighty_columns) {
  std::vector<strings> topics{{}};
  for (const auto& c : command_table()) topics.push_back(*split_words(c.name()));
  for (const auto& topic : topics) {
    std::istringstream text(*help_text(topic));
    for (std::string line; std::getline(text, line);) EXPECT_LE(line.size(), 80u) << line;
  }
}

TEST(help, a_group_lists_its_commands_and_a_typo_is_caught) {
  const strings vm{"vm"};
  EXPECT_NE(help_text(vm)->find("vm explain"), std::string::npos);
  EXPECT_EQ(help_text(vm)->find("kv get"), std::string::npos);
  const strings typo{"vm", "craete"};
  EXPECT_EQ(help_text(typo).error().hint, "did you mean vm create?");
}

// ---------------------------------------------------------------- completion

struct completion_case {
  std::string line;
  strings candidates;
  completes live = completes::nothing;
};

TEST(complete, offers_the_valid_next_words) {
  const std::vector<completion_case> cases{
      {"v", {"vm"}},
      {"vm st", {"start", "stats", "stop"}},
      {"vm zz", {}},
      {"vm create web --me", {"--memory"}},
      {"vm create web --backend ", {"process", "qemu"}},
      {"vm create web --backend=q", {"qemu"}},
      {"vm create web --node ", {}, completes::node},
      {"vm show ", {}, completes::vm},
      {"vm show w", {}, completes::vm},
      {"vm show web ", {}},
      {"vm stop --force ", {}, completes::vm},
      {"vm stop web ", {}, completes::vm},
      {"vm logs -n 5 ", {}, completes::vm},
      {"node cordon ", {}, completes::node},
      {"kv get app/", {}, completes::key},
      {"kv put k ", {}},
      {"wait vm web --for=ru", {"running"}},
      {"wait ", {"job", "vm"}},
      {"timing o", {"off", "on"}},
      {"help vm cr", {"create"}},
      {"watch -n 1 vm sh", {"show"}},
      {"watch vm show ", {}, completes::vm},
      {"vm list -o ", {"json", "table"}},
      {"kv put 'open quote", {}},
      {"kv put open\\", {}},
      {"kv put a b # vm sh", {}},
      {"kv get app\\ l", {}, completes::key},
      {"source se", {}, completes::file},
      {"vm create web --kernel /b", {}},
      {"vm create web --image ", {}, completes::listed},
      {"network show d", {}, completes::listed},
  };
  for (const auto& c : cases) {
    const auto got = complete_line(c.line);
    EXPECT_EQ(got.candidates, c.candidates) << c.line;
    EXPECT_EQ(got.live, c.live) << c.line;
  }
}

TEST(complete, resource_names_come_from_the_resources_list_command) {
  // Every resource that the grammar marks as `listed` must have a list command that supplies its
  // names.
  for (const auto& c : command_table())
    for (const auto& arg : c.args) {
      if (arg.kind != completes::listed) continue;
      const auto list = build::list_of({.word = "db", .live = arg.kind, .group = arg.choices});
      EXPECT_EQ(list.spec->name(), std::string{arg.choices} + " list");
      const bool lists_from_start = arg.choices == "task" || arg.choices == "policy" ||
                                    arg.choices == "pool" || arg.choices == "notify";
      EXPECT_EQ(list.value("--after").value_or(""), lists_from_start ? "" : "da\x7f");
      EXPECT_TRUE(list.spec->build(list, {}).has_value()) << c.name();
      for (const std::string word :
           {"", "db-", "\xd1\x80", "\xc3\x80", "\x01"})  // includes invalid names
        EXPECT_TRUE(build::list_of({.word = word, .live = arg.kind, .group = arg.choices}).spec);
    }
}

TEST(complete, the_word_to_complete_is_unquoted) {
  EXPECT_EQ(complete_line("kv get app\\ l").word, "app l");
  EXPECT_EQ(complete_line("kv get 'app l'").word, "app l");
  EXPECT_EQ(complete_line("kv get \"a\"\\#").word, "a#");
  EXPECT_EQ(complete_line("kv get a ").word, "");
  EXPECT_EQ(complete_line("kv get a\\ ").word, "a ");
}

TEST(complete, the_first_word_offers_every_group_and_tool_once) {
  const auto got = complete_line("");
  EXPECT_EQ(got.word, "");
  const std::set<std::string> names(got.candidates.begin(), got.candidates.end());
  EXPECT_EQ(names.size(), got.candidates.size());
  for (const std::string name : {"vm", "node", "cluster", "kv", "help", "watch", "quit", "wait"})
    EXPECT_TRUE(names.contains(name)) << name;
}

TEST(complete, finds_the_common_prefix_of_the_candidates) {
  EXPECT_EQ(common_prefix({}), "");
  EXPECT_EQ(common_prefix({"start", "stop"}), "st");
  EXPECT_EQ(common_prefix({"web", "web-2"}), "web");
  EXPECT_EQ(common_prefix({"a", "b"}), "");
}

TEST(exit_code, each_error_code_has_the_documented_exit_code) {
  const std::vector<std::pair<errc, int>> cases{{errc::ok, 0},
                                                {errc::quota_exceeded, 1},
                                                {errc::overloaded, 1},
                                                {errc::too_large, 1},
                                                {errc::invalid_argument, 2},
                                                {errc::not_found, 3},
                                                {errc::unauthenticated, 4},
                                                {errc::permission_denied, 4},
                                                {errc::no_leader, 5},
                                                {errc::unavailable, 5},
                                                {errc::conflict, 6},
                                                {errc::already_exists, 6},
                                                {errc::invalid_state, 6},
                                                {errc::timeout, 7},
                                                {errc::connection_lost, 7},
                                                {errc::leadership_lost, 7},
                                                {errc::internal, 7},
                                                {errc::unplaceable, 8}};
  for (const auto& [code, exit] : cases) EXPECT_EQ(ctl_exit_code(code), exit) << to_string(code);
  // Exit code 7 is used for all unknown outcomes, and only for them.
  for (int i = 0; i < errc_count; ++i) {
    const auto code = static_cast<errc>(i);
    EXPECT_EQ(ctl_exit_code(code) == 7, outcome_of(code) == outcome::info) << to_string(code);
  }
}

}  // namespace
}  // namespace blixard::cli
