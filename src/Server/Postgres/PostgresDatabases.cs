using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Transactions.Participants;
using GrainKeeper.Grains.Transactions.Postgres;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Silo.Postgres;

/// <summary>The databases that can participate in transactions.</summary>
internal sealed class PostgresDatabases : ITransactionDatabases, IAsyncDisposable
{
    private readonly Dictionary<ParticipantId, PostgresParticipant> _databases = [];
    private readonly IDisposable? _watched;

    /// <exception cref="ArgumentException">Two databases have the same name.</exception>
    public PostgresDatabases(
        IEnumerable<PostgresOptions> options,
        ParticipantCallSigner signer,
        GrainKeeperServerOptions server,
        EnsembleDirectory ensemble,
        ILogger<PostgresDatabases> logger)
    {
        foreach (var database in options)
        {
            if (!_databases.TryAdd(database.Participant, new PostgresParticipant(database, signer.Identify(database.Participant.Name), server.Transactions.Commit, logger)))
            {
                throw new ArgumentException($"database '{database}' is declared twice, possibly in the configuration and by the host", nameof(options));
            }

            _databases[database.Participant].ReadOrigin = ensemble.ReadOrigin;
        }

        _watched = _databases.Count > 0 ? GrainKeeperMetrics.RegisterDatabases(() => _databases.Values.Where(d => d.Leadership is not null).Select(Measure)) : null;
    }

    /// <inheritdoc/>
    public IParticipantResource? Find(ParticipantId participant) => _databases.GetValueOrDefault(participant);

    /// <inheritdoc/>
    public string? LogTreeOf(ParticipantId participant) => _databases.GetValueOrDefault(participant)?.Options.LogTree;

    /// <inheritdoc/>
    public string? RefusalOf(ParticipantId participant, Credentials caller) => _databases.GetValueOrDefault(participant) is not { } database || PostgresAuthorization.Allows(database.Options, caller)
        ? null
        : $"none of the client's identities may use {participant}: the administrator can set transactions.{participant}.allow on the servers";

    /// <inheritdoc/>
    public void Lead(string? tree, TransactionHost host, long epoch)
    {
        foreach (var database in Of(tree))
        {
            database.Lead(host, epoch);
        }
    }

    /// <inheritdoc/>
    public void Resign(string? tree, long epoch)
    {
        foreach (var database in Of(tree))
        {
            database.Resign(epoch);
        }
    }

    /// <inheritdoc/>
    public DatabaseSummary[] Describe(int server) =>
        [.. _databases.Values.OrderBy(d => d.Options.Name, StringComparer.Ordinal).Select(d => Describe(d.Options, d.Leadership) with { Server = server, LogTree = d.Options.LogTree })];

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        _watched?.Dispose();
        foreach (var database in _databases.Values)
        {
            await database.DisposeAsync();
        }
    }

    private static DatabaseSummary Describe(PostgresOptions options, PostgresLeadership? leadership) => leadership is null
        ? new DatabaseSummary(options.Participant.Name, null, [])
        : new DatabaseSummary(
            options.Participant.Name, leadership.Problem, [.. leadership.Prepared.Select(p => new PreparedInDatabase(p.Mark.Gid, p.Mark.Id.ToString(), p.Since, p.Age, p.State))])
        {
            IsDriven = true, MaxPrepared = leadership.MaxPrepared, LookedAt = leadership.LastCheckedAt,
        };

    private static (string Participant, int Count, long Oldest) Measure(PostgresParticipant database)
    {
        var prepared = database.Leadership?.Prepared ?? [];
        return (database.Options.Participant.Name, prepared.Count, prepared.Count > 0 ? prepared.Max(p => p.Age) : 0);
    }

    private IEnumerable<PostgresParticipant> Of(string? tree) => _databases.Values.Where(d => d.Options.LogTree == tree);
}

/// <summary>The server's access to this optional package.</summary>
internal sealed class PostgresPackage : IPostgresPackage
{
    public string? Check(string text) => PostgresDataSourceFactory.Check(text);

    public string Normalize(string text) => PostgresDataSourceFactory.Normalize(text);

    public ITransactionDatabases Open(IServiceProvider services) => ActivatorUtilities.CreateInstance<PostgresDatabases>(services);
}
