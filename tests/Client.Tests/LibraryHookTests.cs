using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Testing;

namespace GrainKeeper.Client.Tests;

/// <summary>Tests the reactions to versions of other libraries that lack the internals which the client uses.</summary>
public sealed class LibraryHookTests
{
    [Theory]
    [InlineData(false, true)]
    [InlineData(true, false)]
    public void MySqlConnector_that_hides_rollbacks_is_refused(bool hasLogger, bool logsRollback)
    {
        RollbackObserver.RequireSupport();

        var error = Assert.Throws<NotSupportedException>(
            () => RollbackObserver.RequireSupport(hasLogger, logsRollback));

        Assert.EndsWith("use MySqlConnector 2.6, or upgrade GrainKeeper", error.Message);
    }

    [Theory]
    [InlineData(null)]
    [InlineData(typeof(Microsoft.EntityFrameworkCore.Query.EntityQueryRootExpression))]
    public void EF_Core_with_unknown_classes_for_raw_queries_is_refused(Type? found)
    {
        new DbContextOptionsBuilder().UseLockGuard();

        var error = Assert.Throws<NotSupportedException>(() => RawSql.CreateMarker(found));

        Assert.EndsWith("use EF Core 10, or upgrade GrainKeeper", error.Message);
    }

    [Fact]
    public void Missing_metrics_of_Npgsql_are_reported_once()
    {
        var log = new FakeLogger();
        ScopeGuard.WarnWithoutMetrics(log, seesMetrics: true);
        Assert.Equal(0, log.Collector.Count);

        ScopeGuard.WarnWithoutMetrics(log, seesMetrics: false);
        ScopeGuard.WarnWithoutMetrics(log, seesMetrics: false);

        Assert.Equal(LogLevel.Warning, Assert.Single(log.Collector.GetSnapshot()).Level);
    }
}
