namespace GrainKeeper.Common.Recovery;

/// <summary>An order of a <c>RecoveryPlan</c> for one replica. The values are sent to servers.</summary>
internal enum RecoveryStep
{
    /// <summary>Take part in an election: <c>ZabInput.RecoveryOrdered</c>.</summary>
    Elect = 0,

    /// <summary>Set the files aside, and keep the accepted epoch.</summary>
    SetAside = 1,

    /// <summary>Load what is readable of the damaged or abandoned files, as a restored copy.</summary>
    Salvage = 2,

    /// <summary>While it serves: store <see cref="LossStage.RolledBack"/>.</summary>
    DeclareRollback = 3,

    /// <summary>On the root tree's leader: end <see cref="LossStage.Restoring"/>.</summary>
    AdmitClients = 4,
}
