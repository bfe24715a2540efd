using System.Reflection;
using Xunit.Sdk;

namespace GrainKeeper.Testing.Shared;

/// <summary>A case of a theory that only a long run has. It must be a variant of a case that always runs.</summary>
[AttributeUsage(AttributeTargets.Method, AllowMultiple = true)]
public sealed class LongDataAttribute(params object[] values) : DataAttribute
{
    public override IEnumerable<object[]> GetData(MethodInfo testMethod) => TestDepth.IsLong ? [values] : [];
}
