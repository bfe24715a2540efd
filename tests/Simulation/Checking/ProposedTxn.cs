using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Simulation.Checking;

/// <summary>A transaction as proposed by its leader. An ensemble that copies it shares this object.</summary>
internal sealed class ProposedTxn(Txn txn, ProposedTxn? parent, ServerId proposer)
{
    /// <summary>The transaction.</summary>
    public Txn Txn => txn;

    /// <summary>The previous transaction in the leader's log; null at the start of the history.</summary>
    public ProposedTxn? Parent => parent;

    /// <summary>The zxid that every log must have before this transaction.</summary>
    public Zxid Previous => parent?.Txn.Zxid ?? Zxid.Zero;

    /// <summary>The leader.</summary>
    public ServerId Proposer => proposer;
}
