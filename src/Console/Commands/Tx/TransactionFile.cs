using System.Text.Json;
using System.Text.Unicode;
using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Sql;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Console.Commands.Tx;

/// <summary>A transaction in the file format of <c>gk tx run</c> (docs/use/transactions.md).</summary>
internal sealed class TransactionFile
{
    private const int MaxBytes = 64 * 1024 * 1024;
    private const long Hour = 3_600_000;
    private readonly List<Action<TransactionBuilder>> _participants = [];

    private TransactionFile(TransactionSettings settings) => Settings = settings;

    /// <summary>The settings of the transaction.</summary>
    internal TransactionSettings Settings { get; }

    /// <summary>Reads a document.</summary>
    /// <exception cref="UsageException">The document is not valid; the message names the position and what is expected.</exception>
    internal static async Task<TransactionFile> ReadAsync(Stream stream, CancellationToken token)
    {
        using var bytes = new MemoryStream();
        var buffer = new byte[64 * 1024];
        await using var text = await TextTranscoder.AsUtf8Async(stream, token);
        while (await text.ReadAsync(buffer, token) is > 0 and var read)
        {
            bytes.Write(buffer, 0, read);
            if (bytes.Length > MaxBytes)
            {
                throw new UsageException($"the transaction file is longer than {MaxBytes} bytes: split the transaction");
            }
        }

        if (!Utf8.IsValid(bytes.GetBuffer().AsSpan(0, (int)bytes.Length)))
        {
            throw new UsageException("the transaction file is not UTF-8: save it as UTF-8");
        }

        try
        {
            using var document = JsonDocument.Parse(bytes.GetBuffer().AsMemory(0, (int)bytes.Length), new JsonDocumentOptions { CommentHandling = JsonCommentHandling.Skip, AllowTrailingCommas = true, AllowDuplicateProperties = false });
            return Read(document.RootElement);
        }
        catch (Exception e) when (e is JsonException or InvalidOperationException)
        {
            // An escaped half of a surrogate pair is noticed only when its string is read.
            throw new UsageException($"the transaction file is not valid JSON: {e.Message}");
        }
    }

    /// <summary>Adds the participants.</summary>
    /// <exception cref="UsageException">A participant is not valid.</exception>
    internal void AddTo(TransactionBuilder transaction)
    {
        foreach (var add in _participants)
        {
            add(transaction);
        }
    }

    private static TransactionFile Read(JsonElement element)
    {
        var root = new StrictJsonReader(element, "transaction");
        var settings = new TransactionSettings
        {
            Protocol = root.Text("protocol") switch
            {
                null or "2pc" => CommitProtocol.TwoPhase,
                "3pc" => CommitProtocol.ThreePhase,
                "paxos" => CommitProtocol.PaxosCommit,
                var other => throw new UsageException($"transaction.protocol: '{other}' is unknown: write 2pc, 3pc or paxos"),
            },
            Home = root.Text("home") ?? new TransactionSettings().Home,
            LockWait = Time(root.Integer("lockWaitMs", 1, Hour)),
            VoteTimeout = Time(root.Integer("voteTimeoutMs", 10, Hour)),
            Timeout = Time(root.Integer("timeoutMs", 100, Hour)) ?? new TransactionSettings().Timeout,
            Acceptors = (int)(root.Integer("acceptors", 1, TransactionDescriptor.MaxAcceptors) ?? 0),
        };
        var participants = root.List("participants") ?? [];
        root.End();
        try
        {
            settings.Validate();
        }
        catch (ArgumentException e)
        {
            throw new UsageException(e.Message);
        }

        if (participants.Count == 0)
        {
            throw new UsageException("transaction.participants: name at least one tree, grain or database");
        }

        var file = new TransactionFile(settings);
        for (var i = 0; i < participants.Count; i++)
        {
            file._participants.Add(ReadParticipant(new StrictJsonReader(participants[i], $"participants[{i}]")));
        }

        return file;
    }

    private static Action<TransactionBuilder> ReadParticipant(StrictJsonReader node)
    {
        Action<TransactionBuilder> add;
        switch (node.OneOf("tree", "grain", "database"))
        {
            case "tree":
                var (tree, operations) = (node.Text("tree")!, (node.List("operations") ?? []).Select((o, i) => ReadOperation(new StrictJsonReader(o, $"{node.Place}.operations[{i}]"))).ToList());
                add = t => t.Tree(tree, operations);
                break;
            case "database":
                var (database, isolation, statements) = (node.Text("database")!, SqlStatementReader.ReadIsolation(node), SqlStatementReader.ReadStatements(node));
                add = t => t.Database(database, isolation, statements);
                break;
            default:
                var grain = node.Text("grain")!;
                var dot = grain.IndexOf('.', StringComparison.Ordinal);
                if (dot < 1)
                {
                    throw new UsageException($"{node.Place}.grain: '{grain}' is not the name of a grain: write kind.key");
                }

                var data = node.Data() ?? [];
                add = t => t.Grain(grain[..dot], grain[(dot + 1)..], data);
                break;
        }

        node.End();
        return transaction =>
        {
            try
            {
                add(transaction);
            }
            catch (ArgumentException e)
            {
                throw new UsageException($"{node.Place}: {e.Message}");
            }
        };
    }

    private static TreeOperation ReadOperation(StrictJsonReader node)
    {
        TreeOperation operation;
        switch (node.OneOf("create", "delete", "setData", "check"))
        {
            case "create":
                var ttl = Time(node.Integer("ttlMs", 1, long.MaxValue / 10_000));
                operation = new TreeOperation.Create(node.Text("create")!, node.Data() ?? [], ModeOf(node, ttl is not null), null, ttl);
                break;
            case "delete":
                operation = new TreeOperation.Delete(node.Text("delete")!, VersionOf(node));
                break;
            case "setData":
                operation = new TreeOperation.SetData(node.Text("setData")!, node.Data() ?? [], VersionOf(node));
                break;
            default:
                operation = new TreeOperation.Check(node.Text("check")!, VersionOf(node));
                break;
        }

        node.End();
        return operation;
    }

    private static CreateMode ModeOf(StrictJsonReader node, bool hasTtl) => (node.Text("mode") ?? "persistent", hasTtl) switch
    {
        ("persistent", false) => CreateMode.Persistent,
        ("persistent", true) => CreateMode.PersistentTtl,
        ("sequential", false) => CreateMode.PersistentSequential,
        ("sequential", true) => CreateMode.PersistentSequentialTtl,
        ("container", false) => CreateMode.Container,
        var (mode, _) => throw new UsageException($"{node.Place}.mode: '{mode}' is not allowed{(hasTtl ? " with ttlMs" : string.Empty)}: write persistent, sequential or container (without ttlMs); transactions cannot create ephemeral nodes"),
    };

    private static int VersionOf(StrictJsonReader node) =>
        (int)(node.Integer("version", int.MinValue, int.MaxValue) ?? -1);

    private static TimeSpan? Time(long? milliseconds) => milliseconds is { } ms ? TimeSpan.FromMilliseconds(ms) : null;
}

/// <summary>Reads the part of a database in a transaction file.</summary>
internal static class SqlStatementReader
{
    internal static SqlIsolation ReadIsolation(StrictJsonReader node) => node.Text("isolation") switch
    {
        null or "readCommitted" => SqlIsolation.ReadCommitted,
        "repeatableRead" => SqlIsolation.RepeatableRead,
        "serializable" => SqlIsolation.Serializable,
        var other => throw new UsageException($"{node.Place}.isolation: '{other}' is unknown: write readCommitted, repeatableRead or serializable"),
    };

    internal static List<SqlStatement> ReadStatements(StrictJsonReader node) =>
        [.. (node.List("statements") ?? []).Select((s, i) => ReadStatement(new StrictJsonReader(s, $"{node.Place}.statements[{i}]")))];

    private static SqlStatement ReadStatement(StrictJsonReader node)
    {
        var text = node.Text("sql") ?? throw new UsageException($"{node.Place}.sql: the statement is missing");
        var parameters = (node.List("parameters") ?? []).Select((p, i) => ReadValue(p, $"{node.Place}.parameters[{i}]")).ToList();
        var rows = node.Integer("rows", 0, long.MaxValue);
        node.End();
        return new SqlStatement(text, parameters, rows);
    }

    private static SqlValue ReadValue(JsonElement value, string place)
    {
        switch (value.ValueKind)
        {
            case JsonValueKind.Null:
                return new SqlValue.Null();
            case JsonValueKind.True or JsonValueKind.False:
                return new SqlValue.Bool(value.GetBoolean());
            case JsonValueKind.String:
                return new SqlValue.Text(value.GetString()!);
            case JsonValueKind.Number when value.TryGetInt64(out var integer):
                return new SqlValue.BigInt(integer);
            case JsonValueKind.Number:
                return new SqlValue.Double(value.GetDouble());
            default:
                return ReadTyped(new StrictJsonReader(value, place));
        }
    }

    private static SqlValue ReadTyped(StrictJsonReader node)
    {
        SqlValue value = node.OneOf("numeric", "literal", "base64") switch
        {
            "numeric" => new SqlValue.Numeric(node.Text("numeric")!),
            "literal" => new SqlValue.Literal(node.Text("literal")!),
            _ => new SqlValue.Bytes(node.Data()),
        };
        node.End();
        return value;
    }
}
