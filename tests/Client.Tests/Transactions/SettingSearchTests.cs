using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>The search for a <c>SET</c> reads comments and quoted text as each database does.</summary>
public sealed class SettingSearchTests
{
    [Theory]
    [InlineData("-- the tenant\nSET search_path TO a", true, true)]
    [InlineData("SELECT 1; /* the\ntenant */ -- a\n SET ROLE a", true, true)]
    [InlineData("UPDATE line -- all rows\nSET n = 1", false, false)]
    [InlineData("# MySQL\nSET @tenant = 1", false, true)]
    [InlineData("SELECT 1 # 2; SET ROLE a", true, false)]
    [InlineData("SELECT 1--2; SET ROLE a", false, true)]
    [InlineData("SELECT 1 -- a\r; SET ROLE a", true, false)]
    [InlineData("SELECT 1 /* ; SET ROLE a */", false, false)]
    [InlineData("/* /* */ SET ROLE a -- */", false, true)]
    [InlineData("/* /* */ ' */ SET ROLE a", true, false)]
    [InlineData("-- it's late\nSET ROLE a", true, true)]
    [InlineData("/*!40014 SET FOREIGN_KEY_CHECKS=0 */", false, true)]
    [InlineData("SELECT 1; /*M!100100 SET @a = 1 */", false, true)]
    [InlineData("/*!*/ SET @a = 1", true, true)]
    [InlineData("/*!40000 ALTER TABLE line DISABLE KEYS */; UPDATE line SET n = 1", false, false)]
    public void Comments_are_skipped_unless_the_database_runs_them(string sql, bool inPostgres, bool inMySql) =>
        Assert.Equal((inPostgres, inMySql), Search(sql));

    [Theory]
    [InlineData("UPDATE line SET item = 'paid; set aside'", false, false)]
    [InlineData("SELECT 'it''s paid; set aside', \"a; set b\", 'set_config('", false, false)]
    [InlineData("SELECT '--', '/*'; SET ROLE a", true, true)]
    [InlineData("SELECT `a; set b`", true, false)]
    [InlineData("SELECT $$paid; set aside$$, $a$ $$; set b $a$", false, true)]
    [InlineData("SELECT $1, a$b$; SET ROLE a -- $b$", true, true)]
    [InlineData("SELECT $$'$$; SET ROLE a", true, false)]
    [InlineData(@"SELECT E'it\'s paid; set aside'", false, false)]
    [InlineData(@"SELECT 'it\'s paid; set aside'", true, false)]
    [InlineData(@"SELECT 'it\'s paid; set aside, it\'s late'", true, false)]
    [InlineData(@"SELECT 'C:\', 'paid; set aside'", false, true)]
    [InlineData(@"SELECT 'C:\\'; SET ROLE a", true, true)]
    public void Quoted_text_is_skipped(string sql, bool inPostgres, bool inMySql) =>
        Assert.Equal((inPostgres, inMySql), Search(sql));

    [Theory]
    [InlineData(@"SELECT 'C:\'; SET ROLE a")]
    [InlineData(@"SELECT 'it\'s'; SET ROLE a")]
    [InlineData(@"SELECT 'it\'s' AS ""a\""; SET ROLE a")]
    public void Setting_is_found_whatever_a_backslash_means_in_the_session(string sql) =>
        Assert.Equal((true, true), Search(sql));

    [Theory]
    [InlineData("SET@a=1", true, true)]
    [InlineData("SELECT pg_catalog.set_config ('a.b', 'c', false)", true, true)]
    [InlineData("SELECT reset_config(1), set_config FROM settings", false, false)]
    [InlineData("SET AUTOCOMMIT = 1;\nUPDATE line SET n = 1", true, false)]
    [InlineData("SET autocommit = 1, @tenant = 'a'", true, true)]
    [InlineData("SET CONSTRAINTS ALL IMMEDIATE", false, true)]
    [InlineData("SET STATEMENT max_statement_time = 1 FOR UPDATE line SET n = 1", true, false)]
    [InlineData("SET STATEMENT max_statement_time = 1 FOR SET @a = 1", true, true)]
    [InlineData("BEGIN NOT ATOMIC SET @a = 1; END", true, true)]
    [InlineData("DO $$ BEGIN PERFORM 1; SET ROLE a; END $$", true, true)]
    [InlineData("DO $$ BEGIN IF true THEN EXECUTE 'SET ROLE ' || 'a'; END IF; END $$", true, true)]
    [InlineData("DO 'BEGIN PERFORM ''--''; SET ROLE a; END'", true, true)]
    [InlineData("DO $$ BEGIN UPDATE line SET item = 'paid; set aside'; END $$", false, true)]
    [InlineData("DO $$ BEGIN EXECUTE 'UPDATE ' || quote_ident('t') || ' SET n = 1'; END $$", false, false)]
    [InlineData("DO $$ BEGIN EXECUTE 'SELECT 1; ' || 'SET ROLE a'; END $$", true, true)]
    [InlineData("PREPARE s FROM 'SET @a = 1'; EXECUTE s", true, true)]
    [InlineData("DO 1; SELECT 'paid; set aside'", false, false)]
    public void Only_a_setting_that_outlasts_its_statement_counts(string sql, bool inPostgres, bool inMySql) =>
        Assert.Equal((inPostgres, inMySql), Search(sql));

    [Fact]
    public void Own_statement_for_triggers_is_no_setting() =>
        Assert.False(SettingSearch.Finds(DeferredTriggers.Run, SqlDialect.Postgres));

    [Fact]
    public void Setting_is_found_behind_comments_of_any_size_and_number()
    {
        var comments = $"/*{new string('a', 100_000)}*/{string.Concat(Enumerable.Repeat("-- a\n", 100_000))}";

        Assert.Equal((true, true), Search(comments + "SET ROLE a"));
    }

    [Fact]
    public void Text_may_end_anywhere()
    {
        const string Sql = @"SET a; /*M!1 DO $a$ E'\'' */ `b` ""c"" /* /* */ -- $1 #" + "\n SET autocommit = 1";

        for (var start = 0; start < Sql.Length; start++)
        {
            for (var end = start; end <= Sql.Length; end++)
            {
                Assert.Equal((true, true), Search("SET b;" + Sql[start..end]));
            }
        }
    }

    private static (bool InPostgres, bool InMySql) Search(string sql) =>
        (SettingSearch.Finds(sql, SqlDialect.Postgres), SettingSearch.Finds(sql, SqlDialect.MySql));
}
