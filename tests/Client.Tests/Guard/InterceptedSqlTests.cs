using System.Data.Common;
using System.Linq.Expressions;
using GrainKeeper.Client.Recipes;
using Microsoft.Data.Sqlite;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;
using Microsoft.EntityFrameworkCore.Query;
using Microsoft.EntityFrameworkCore.Query.SqlExpressions;
using static GrainKeeper.Client.Tests.Guard.ReloadedModel;

namespace GrainKeeper.Client.Tests.Guard;

[Trait("Tier", "Full")]
public sealed class InterceptedSqlTests
{
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Interceptors_see_the_same_sql_as_without_the_guard(bool isGuardFirst)
    {
        var plain = Run((options, observer) => options.AddInterceptors(observer));
        var guarded = Run((options, observer) => isGuardFirst
            ? options.UseLockGuard().AddInterceptors(observer)
            : options.AddInterceptors(observer).UseLockGuard());

        Assert.Contains(plain, text => text.StartsWith("-- for update", StringComparison.Ordinal));
        Assert.Equal(plain, guarded);
    }

    [Fact]
    public void Tags_are_removed_behind_the_text_of_a_custom_generator()
    {
        var plain = Run((options, observer) => Hinted(options).AddInterceptors(observer));
        var guarded = Run((options, observer) => Hinted(options).AddInterceptors(observer).UseLockGuard());

        Assert.Contains(plain, text => text.StartsWith("/* 'hint' */ UPDATE", StringComparison.Ordinal));
        Assert.Equal(plain, guarded);

        static DbContextOptionsBuilder Hinted(DbContextOptionsBuilder options) =>
            options.ReplaceService<IQuerySqlGeneratorFactory, HintGenerator>();
    }

    [Fact]
    public void Second_call_of_UseLockGuard_leaves_the_options_unchanged_as_a_pool_requires()
    {
        var options = new DbContextOptionsBuilder().UseLockGuard();

        Assert.Same(options.Options, options.UseLockGuard().Options);
    }

    private static List<string> Run(Func<DbContextOptionsBuilder, Observer, DbContextOptionsBuilder> configure)
    {
        using var connection = new SqliteConnection("Data Source=:memory:");
        connection.Open();
        var observer = new Observer();
        using var db = new ReloadedModel(
            configure(new DbContextOptionsBuilder().UseSqlite(connection), observer).Options);
        db.Database.EnsureCreated();
        db.Add(NewHotel(1));
        db.SaveChanges();
        observer.Texts.Clear();

        var nested = db.Set<Hotel>().Include(h => h.Rooms).ThenInclude(r => r.Kind);
        nested.Load();
        nested.TagWith("for update").Load();
        nested.TagWith("two\n\nlines").TagWith("and more").AsSplitQuery().Load();
        nested.Where(h => h.Id == 2).ExecuteUpdate(set => set.SetProperty(h => h.Cash, 1));
        db.Set<Hotel>().TagWith("for update").Include(h => h.Rooms.Where(r => r.Number > 5)).Load();
        db.Set<Label>().FromSqlRaw("UPDATE Label SET Id = Id RETURNING *").Load();
        db.Set<Label>().FromSqlRaw("-- own\n\nUPDATE Label SET Id = Id RETURNING *").Load();
        db.Database.SqlQueryRaw<int>("UPDATE Label SET Id = Id RETURNING Id").TagWith("for update").Load();
        db.Database.SqlQueryRaw<string>("SELECT 'a\n-- GrainKeeper: may write\n\nb'").Load();
        nested.TagWith("it's -- GrainKeeper: mine").Load();
        return observer.Texts;
    }

    private sealed class HintGenerator(QuerySqlGeneratorDependencies dependencies)
        : QuerySqlGenerator(dependencies), IQuerySqlGeneratorFactory
    {
        public QuerySqlGenerator Create() => new HintGenerator(Dependencies);

        // The base class lacks SQLite's syntax. The model's only JSON columns are read whole.
        protected override Expression VisitJsonScalar(JsonScalarExpression jsonScalarExpression) =>
            Visit(jsonScalarExpression.Json);

        protected override void GenerateTagsHeaderComment(ISet<string> tags)
        {
            Sql.Append("/* 'hint' */ ");
            base.GenerateTagsHeaderComment(tags);
        }
    }

    private sealed class Observer : DbCommandInterceptor
    {
        public List<string> Texts { get; } = [];

        public override DbCommand CommandInitialized(CommandEndEventData eventData, DbCommand result) =>
            Note(result, result);

        public override InterceptionResult<DbDataReader> ReaderExecuting(
            DbCommand command, CommandEventData eventData, InterceptionResult<DbDataReader> result) =>
            Note(command, result);

        private T Note<T>(DbCommand command, T result)
        {
            Texts.Add(command.CommandText);
            return result;
        }
    }
}
