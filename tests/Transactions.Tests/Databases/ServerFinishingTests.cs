using GrainKeeper.Silo.Postgres;
using Microsoft.Extensions.Logging.Testing;
using Npgsql;

namespace GrainKeeper.Transactions.Tests.Databases;

/// <summary>Runs the cases against a server.</summary>
[Trait("Tier", "Full")]
public sealed class ServerFinishingTests(PostgresServer server) : FinishingCases, IClassFixture<PostgresServer>
{
    protected override string Administrator => PostgresServer.ConnectionTo(server.Store);

    protected override async Task<Func<bool, Task<bool>>> PrepareAsync(
        NpgsqlConnection connection, string gid, string work)
    {
        var mark = PreparedTransactionId.Parse(gid)! with { Xid = await PrepareDirectlyAsync(connection, gid, work) };
        return async commits =>
        {
            var log = new FakeLogger();
            await using var participant = server.Participant(
                server.NewIdentity(),
                PostgresTransactionHarness.Options.Commit,
                o => o with { ConnectionString = connection.ConnectionString },
                log);
            await participant.FinishAsync(mark, commits);
            return log.Collector.Count == 0;
        };
    }
}
