namespace GrainKeeper.Common;

/// <summary>An invariant of a protocol core does not hold, because of a defect or corrupt state. Do not catch it to continue: the server must stop.</summary>
internal sealed class InvariantViolationException(string message) : Exception(message);
