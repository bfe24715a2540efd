using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Simulation.Model;

namespace GrainKeeper.Simulation.Clients;

/// <summary>A client's request and its result.</summary>
internal sealed class ClientRequest
{
    /// <summary>The operation.</summary>
    public required OpCode Type { get; init; }

    /// <summary>The node.</summary>
    public string Path { get; init; } = "";

    /// <summary>The value to write; unique in the run.</summary>
    public long Value { get; init; }

    /// <summary>The length of the data, if it does not follow from the value.</summary>
    public int? DataLength { get; init; }

    /// <summary>The version to check, −1 for any.</summary>
    public int Version { get; init; } = -1;

    /// <summary>Create flags: 0 persistent, 1 ephemeral, 2 sequential, 3 both, 4 container.</summary>
    public int Flags { get; init; }

    /// <summary>The ACL to set, or that of the new node.</summary>
    public ModelAcl Acl { get; init; }

    /// <summary>Whether to set a watch.</summary>
    public bool Watch { get; init; }

    /// <summary>Whether it is a read that must include everything committed before it was sent.</summary>
    public bool Linearizable { get; init; }

    /// <summary>The operations of a multi.</summary>
    public IReadOnlyList<ClientRequest> Parts { get; init; } = [];

    /// <summary>The encoded body, if the product's client library has created it.</summary>
    public ReadOnlyMemory<byte> Body { get; init; }

    /// <summary>The number of the client.</summary>
    public int Client { get; set; }

    /// <summary>The session in which it was sent.</summary>
    public long Session { get; set; }

    /// <summary>Its number in the session.</summary>
    public int Xid { get; set; }

    /// <summary>Whether it was sent more than once with the same number.</summary>
    public bool SentAgain { get; set; }

    /// <summary>Whether it gets a write number if its client numbers its writes. This applies to all writes except closeSession.</summary>
    public bool IsNumbered => IsWrite && Type != OpCode.CloseSession;

    /// <summary>The time at which it was sent.</summary>
    public long Invoked { get; set; }

    /// <summary>The last committed transaction of the ensemble when it was sent.</summary>
    public Zxid CommittedBefore { get; set; }

    /// <summary>The time of the answer; only then is <see cref="Outcome"/> known.</summary>
    public long? Returned { get; set; }

    /// <summary>The outcome as known to the client.</summary>
    public Outcome Outcome { get; set; }

    /// <summary>The zxid of the reply's header.</summary>
    public Zxid ReplyZxid { get; set; }

    /// <summary>The result, if known.</summary>
    public PartResult Result { get; set; }

    /// <summary>The value that was read.</summary>
    public long ReadValue { get; set; }

    /// <summary>The children that were read.</summary>
    public IReadOnlyList<string> Children { get; set; } = [];

    /// <summary>The results of a multi's parts.</summary>
    public IReadOnlyList<PartResult> PartResults { get; set; } = [];

    /// <summary>Whether it changes the tree, and is therefore written to the log.</summary>
    public bool IsWrite => Type is OpCode.Create or OpCode.Create2 or OpCode.CreateContainer or OpCode.SetData
        or OpCode.SetAcl or OpCode.Delete or OpCode.Multi or OpCode.CloseSession;

    /// <inheritdoc/>
    public override string ToString() => Type == OpCode.Multi
        ? $"#{Xid} multi [{string.Join("; ", Parts.Select(p => p.Describe()))}]"
        : $"#{Xid} {Describe()}";

    private string Describe() => Type switch
    {
        _ when Type == OpCode.SetAcl || Acl != default => $"{Type} {Path} = {Value} with {Acl} if {Version}",
        OpCode.Create or OpCode.Create2 or OpCode.CreateContainer => $"{Type} {Path} = {Value} flags {Flags}",
        OpCode.SetData => $"SetData {Path} = {Value} if {Version}",
        OpCode.Delete or OpCode.Check => $"{Type} {Path} if {Version}",
        _ => $"{(Linearizable ? "linearizable " : "")}{Type} {Path}{(Watch ? " +watch" : "")}",
    };
}
