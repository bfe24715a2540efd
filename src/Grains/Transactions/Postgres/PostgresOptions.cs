using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Contracts;
using GrainKeeper.Core.Requests;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Grains.Transactions.Postgres;

/// <summary>A PostgreSQL database (13 or later) that takes part in transactions as <c>postgres.NAME</c>. Must be the same on all servers.</summary>
public sealed record PostgresOptions
{
    /// <summary>The prefix of the participants' names.</summary>
    public const string Prefix = "postgres.";

    /// <summary>The name: 1 to 40 characters of a-z, 0-9 and <c>-</c>.</summary>
    public required string Name { get; init; }

    /// <summary>The connection string for Npgsql, either directly to PostgreSQL or to a pooler in session mode. Secret: never logged or reported.</summary>
    public required string ConnectionString { get; init; }

    /// <summary>The tree that logs votes and decisions. Its leader drives the database. The tree must exist.</summary>
    public string LogTree { get; init; } = TreeName.Root;

    /// <summary>The clients that may use the database in transactions, besides the administrator: identities <c>digest:user:hash</c>, which clients can prove in transactions.</summary>
    public IReadOnlyList<Identity> Allow { get; init; } = [];

    /// <summary>The maximum number of transactions that are prepared concurrently, each on its own connection; others wait. 1 to 1,000; default 32.</summary>
    public int MaxPreparing { get; init; } = 32;

    /// <summary>The interval at which the leader queries the prepared transactions of the database, in milliseconds. 50 to 3,600,000; default 10,000.</summary>
    public int ResolveInterval { get; init; } = 10_000;

    /// <summary>The age in milliseconds above which a prepared transaction causes a warning. 1,000 to 86,400,000; default 300,000.</summary>
    public int WarnAge { get; init; } = 300_000;

    /// <summary>
    /// The age in milliseconds above which an error is logged for a transaction that this ensemble has prepared in the
    /// database, but that is missing from the log tree. 0 to 86,400,000; default 60,000.
    /// </summary>
    public int OrphanAge { get; init; } = 60_000;

    /// <summary>The participant's id.</summary>
    internal ParticipantId Participant => new(Prefix + Name);

    /// <summary>The file from which <see cref="ConnectionString"/> was read; null if there is none.</summary>
    internal string? ConnectionFile { get; init; }

    /// <summary>Returns the participant's name, without the connection string.</summary>
    public override string ToString() => Participant.Name;

    /// <summary>Validates all values.</summary>
    /// <exception cref="ArgumentException">A value is invalid. The message names it, its range and the remedy, but not the connection string.</exception>
    public void Validate()
    {
        const int day = 86_400_000;
        Require(IsName(Name), nameof(Name), Name, "1 to 40 characters of a-z, 0-9 and '-'");
        Require(PostgresConnectionString.Check(ConnectionString) is null, nameof(ConnectionString), "…", "a connection string with Host, Database and Username, as Npgsql reads it");
        TreeName.Require(LogTree);
        Require(
            Allow.All(PostgresAuthorization.IsUsable),
            nameof(Allow),
            string.Join(' ', Allow),
            "digest:user:hash, with the hash as in ACLs, or x509:subject");
        Require(MaxPreparing is >= 1 and <= 1_000, nameof(MaxPreparing), MaxPreparing, "1 to 1,000");
        Require(ResolveInterval is >= 50 and <= 3_600_000, nameof(ResolveInterval), ResolveInterval, "50 to 3,600,000");
        Require(WarnAge is >= 1_000 and <= day, nameof(WarnAge), WarnAge, "1,000 to 86,400,000");
        Require(OrphanAge is >= 0 and <= day, nameof(OrphanAge), OrphanAge, "0 to 86,400,000");
    }

    /// <summary>Whether the text is a valid name of a database.</summary>
    public static bool IsName(string? name) => name is { Length: >= 1 and <= 40 } && name.All(c => char.IsAsciiLetterLower(c) || char.IsAsciiDigit(c) || c == '-');

    private static void Require(bool condition, string name, object value, string allowed)
    {
        if (!condition)
        {
            throw new ArgumentException($"database option {name} = '{value}' is not allowed; set it to {allowed}", name);
        }
    }
}

/// <summary>Registers PostgreSQL databases as participants of transactions.</summary>
public static class PostgresParticipantExtensions
{
    /// <summary>Registers a database as the participant <c>postgres.NAME</c>. Call it with the same options on all servers.</summary>
    /// <param name="silo">The silo.</param>
    /// <param name="options">The database.</param>
    /// <exception cref="ArgumentException">An option is invalid; the message names it, its range and the remedy.</exception>
    public static ISiloBuilder AddPostgresParticipant(this ISiloBuilder silo, PostgresOptions options)
    {
        options.Validate();
        silo.Services.AddSingleton(options);
        return silo;
    }
}
