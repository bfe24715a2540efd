using System.Collections.Concurrent;
using System.Text.RegularExpressions;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Grains.Transactions.Postgres;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Orleans.Metadata;
using Orleans.Runtime.GrainDirectory;

namespace GrainKeeper.Grains.Transactions.Participants;

/// <summary>The known participants: <c>tree.NAME</c>, <c>postgres.NAME</c>, and those of the kinds that the host has registered. Thread-safe.</summary>
/// <param name="services">The services for the kinds' factories.</param>
/// <param name="kinds">The kinds.</param>
/// <param name="databases">The databases.</param>
internal sealed class ParticipantRegistry(IServiceProvider services, IEnumerable<ParticipantKind> kinds, ITransactionDatabases databases) : IParticipantResourceResolver
{
    private const string Tree = "tree.";
    private const int MaxKept = 100_000;
    private readonly Dictionary<string, ParticipantKind> _kinds = kinds.ToDictionary(k => k.Name, StringComparer.Ordinal);
    private readonly ConcurrentDictionary<ParticipantId, IParticipantResource> _resources = new();

    /// <summary>The databases.</summary>
    public ITransactionDatabases Databases => databases;

    /// <inheritdoc/>
    public IParticipantResource? Find(ParticipantId participant)
    {
        if (_resources.TryGetValue(participant, out var known))
        {
            return known;
        }

        if (databases.Find(participant) is { } database)
        {
            return database;
        }

        if (KindOf(participant) is not { } kind)
        {
            return null;
        }

        if (_resources.Count >= MaxKept)
        {
            _resources.Clear();
        }

        return _resources.GetOrAdd(participant, p => kind.Make(services, p));
    }

    /// <summary>Returns the log tree of the participant: the tree's leader hosts the participant. Null if the participant's kind is unknown.</summary>
    public string? LogTreeOf(ParticipantId participant) => TreeOf(participant) ?? databases.LogTreeOf(participant) ?? KindOf(participant)?.LogTree;

    /// <summary>
    /// Returns why a client may not use a participant in a transaction; null if it may, or if the participant checks that itself, as trees do with their ACLs. Called for every submitted transaction.
    /// </summary>
    /// <param name="participant">The participant.</param>
    /// <param name="caller">The client's proven identities.</param>
    public string? RefusalOf(ParticipantId participant, Credentials caller)
    {
        if (caller.IsSuper || TreeOf(participant) is not null)
        {
            return null;
        }

        return databases.Find(participant) is not null || KindOf(participant)?.Allows(caller) == true
            ? databases.RefusalOf(participant, caller)
            : $"{participant}: the client's identities do not permit its use in transactions: authenticate as one that its kind allows, or as the administrator";
    }

    /// <summary>Returns the tree that is the participant, or null if the participant is not a tree.</summary>
    public static string? TreeOf(ParticipantId participant) =>
        participant.Name.StartsWith(Tree, StringComparison.Ordinal) && TreeName.IsValid(participant.Name[Tree.Length..]) ? participant.Name[Tree.Length..] : null;

    private ParticipantKind? KindOf(ParticipantId participant)
    {
        var dot = participant.Name.IndexOf('.', StringComparison.Ordinal);
        return dot > 0 && dot < participant.Name.Length - 1 ? _kinds.GetValueOrDefault(participant.Name[..dot]) : null;
    }
}

/// <summary>The clients that may use a kind of participants in transactions.</summary>
internal sealed partial class ParticipantAccessList
{
    private const string Anyone = "world:anyone";
    private readonly HashSet<Identity> _identities = [];
    private bool _anyone;

    private ParticipantAccessList()
    {
    }

    /// <summary>Parses a list.</summary>
    /// <exception cref="ArgumentException">An entry is not a digest, a subject or <c>world:anyone</c>.</exception>
    public static ParticipantAccessList Parse(string kind, IEnumerable<string> allow)
    {
        var access = new ParticipantAccessList();
        foreach (var entry in allow)
        {
            if (entry == Anyone)
            {
                access._anyone = true;
            }
            else if (DigestEntry().IsMatch(entry))
            {
                access._identities.Add(new Identity("digest", entry["digest:".Length..]));
            }
            else if (entry.Split(':', 2) is ["x509", var subject]
                && PostgresAuthorization.IsUsable(new Identity("x509", subject)))
            {
                access._identities.Add(new Identity("x509", subject));
            }
            else
            {
                throw new ArgumentException(
                    $"participants of kind '{kind}': '{entry}' is neither digest:user:hash, with the hash as in ACLs, "
                    + $"nor x509:subject, nor {Anyone}",
                    nameof(allow));
            }
        }

        return access;
    }

    /// <summary>Whether the client has proven one of the identities.</summary>
    public bool Contains(Credentials caller)
    {
        foreach (var identity in caller.Identities)
        {
            if (_identities.Contains(identity))
            {
                return true;
            }
        }

        return _anyone;
    }

    // Requires the hash: a user name alone proves nothing, because any client can choose it with another password.
    [GeneratedRegex("^digest:[^:]+:[A-Za-z0-9+/]{27}=$")]
    private static partial Regex DigestEntry();
}

/// <summary>A kind of participants: all participants whose name starts with the kind's name and a dot. Must be the same on all servers.</summary>
/// <param name="Name">1 to 30 letters, digits and <c>-</c>.</param>
/// <param name="LogTree">The tree that logs their votes and decisions. Its leader drives the participants.</param>
/// <param name="Make">Creates the resource of such a participant.</param>
internal sealed record ParticipantKind(string Name, string LogTree, Func<IServiceProvider, ParticipantId, IParticipantResource> Make)
{
    /// <summary>Whether a client other than the administrator may use such participants in transactions. By default none may.</summary>
    public Func<Credentials, bool> Allows { get; init; } = static _ => false;

    /// <summary>Validates the names.</summary>
    /// <exception cref="ArgumentException">A name is invalid.</exception>
    public ParticipantKind Validate()
    {
        TreeName.Require(LogTree);
        return OperationFormat.IsKind(Name)
            ? this
            : throw new ArgumentException($"'{Name}' cannot name a kind of participants: use 1 to 30 letters, digits and '-', and neither 'tree' nor 'postgres'", nameof(Name));
    }
}

/// <summary>Registers users' grains as participants of transactions.</summary>
public static class TransactionParticipantExtensions
{
    /// <summary>Registers the grains of an interface as participants <c>kind.key</c>. Call it with the same arguments on all servers.</summary>
    /// <typeparam name="TGrain">The grains' interface.</typeparam>
    /// <param name="silo">The silo.</param>
    /// <param name="kind">The kind: 1 to 30 letters, digits and <c>-</c>; neither <c>tree</c> nor <c>postgres</c>.</param>
    /// <param name="logTree">The tree that logs their votes and decisions. It must exist.</param>
    /// <param name="allow">
    /// The clients that may use such grains in transactions, besides the administrator: <c>digest:user:hash</c> or
    /// <c>x509:subject</c> as in ACLs, or <c>world:anyone</c>. None by default.
    /// </param>
    /// <exception cref="ArgumentException">A name or an identity is invalid.</exception>
    public static ISiloBuilder AddTransactionParticipant<TGrain>(this ISiloBuilder silo, string kind, string logTree = TreeName.Root, params string[] allow)
        where TGrain : ITransactionParticipant => AddKind(silo, kind, logTree, allow, (services, key) =>
    {
        var grain = services.GetRequiredService<IGrainFactory>().GetGrain<TGrain>(key);
        return _ => grain;
    });

    /// <summary>Lets the grains of a class take part in transactions. Call it alike on all servers.</summary>
    /// <typeparam name="TGrain">A class that derives from <see cref="ParticipantGrain{T, TOperation}"/>.</typeparam>
    /// <param name="silo">The silo.</param>
    /// <param name="allow">
    /// The clients that may use such grains in transactions, besides the administrator: <c>digest:user:hash</c> or
    /// <c>x509:subject</c> as in ACLs, or <c>world:anyone</c>. None by default.
    /// </param>
    /// <param name="storage">The name of a grain storage that checks ETags; null for the default storage.</param>
    /// <param name="logTree">The tree that logs their votes and decisions. It must exist.</param>
    /// <exception cref="ArgumentException">The class, a name or an identity is invalid.</exception>
    public static ISiloBuilder AddParticipantGrain<TGrain>(
        this ISiloBuilder silo, string[]? allow = null, string? storage = null, string logTree = TreeName.Root)
        where TGrain : Grain, ITransactionParticipant
    {
        var registration = new ParticipantGrainRegistration(typeof(TGrain), logTree, storage);
        var kind = registration.Kind;
        if (silo.Services.Any(s => s.ImplementationInstance is ParticipantKind other && other.Name == kind))
        {
            throw new ArgumentException(
                $"the kind '{kind}' is already registered: give {typeof(TGrain).Name} its own type of operations");
        }

        silo.Services.AddKeyedSingleton(typeof(TGrain) as object, registration);
        silo.Services.AddSingleton<IGrainPropertiesProvider>(registration);
        silo.Services.AddTransient(registration.CreateValidator);
        return AddKind(silo, kind, logTree, allow ?? [], registration.CreateFinder);
    }

    private static ISiloBuilder AddKind(
        ISiloBuilder silo,
        string kind,
        string logTree,
        string[] allow,
        Func<IServiceProvider, string, GrainFinder> find)
    {
        var allowed = ParticipantAccessList.Parse(kind, allow);
        silo.Services.AddSingleton(new ParticipantKind(kind, logTree, Create) { Allows = allowed.Contains }.Validate());
        silo.Services.TryAddSingleton<IGrainDirectoryCache, LeaderAwareDirectoryCache>();
        return silo;

        GrainResource Create(IServiceProvider services, ParticipantId participant)
        {
            var hosts = services.GetRequiredService<TransactionHosts>();
            return new GrainResource(
                participant,
                find(services, participant.Name[(kind.Length + 1)..]),
                services.GetRequiredService<ParticipantCallSigner>(),
                () => hosts.HostOf(logTree)?.Incarnation?.Claims.GetValueOrDefault(participant) ?? Guid.Empty,
                hosts.CallTimeout);
        }
    }
}
